/** Explains an app's response to a request for its front page, for `xylem apps show` and the web UI. */
import { explain, quoteShellWord, suggest, formatExplanation } from '@xylem/base';
import type { Explanation, Remedy } from '@xylem/base';
import type { admin } from '@xylem/wire/admin';

/** The statuses with which apps reject a Host header that they do not know. */
export const HOST_REFUSALS: ReadonlySet<number> = new Set([400, 403, 421]);
/** A longer body is ignored. */
export const MAX_REFUSAL_BYTES = 4_096;
/** The whole body with which Home Assistant rejects X-Forwarded-For. It is the default of its web framework, aiohttp. */
const HOME_ASSISTANT_REFUSAL = '400: Bad Request';

/** Judges the app's own response. Status 403 is a warning only if it shows its cause, because it may ask for a login. */
export function explainAnswer(
  { host, upstream, options }: Pick<admin.App, 'host' | 'upstream' | 'options'>,
  status: number,
  body: string,
): { readonly state: 'ok' | 'warn'; readonly explanation: Explanation } {
  const text = `${upstream} answers with status ${status}`;
  if (!HOST_REFUSALS.has(status)) return { state: status < 500 ? 'ok' : 'warn', explanation: explain(text) };
  const sent = options.find(({ name }) => name === 'hostHeader')?.values[0];
  const allowHost = (condition = ''): Remedy => {
    if (sent !== undefined) {
      const other = `allow ${sent} in the app's settings, or, to send a name that the app allows,`;
      return suggest('edit-app', `${quoteShellWord(host)} --host-header NAME`, other);
    }
    const [args, lead] = [
      `${quoteShellWord(host)} --host-header localhost`,
      `${condition}allow ${host} in the app's settings, or`,
    ];
    return { ...suggest('edit-app', args, lead), lead: `${lead}, to send the Host header localhost,` };
  };
  if (/\bhosts?\b/i.test(body))
    return { state: 'warn', explanation: explain(`${text}, and seems to reject the Host header`, allowHost()) };
  if (body.trim() === HOME_ASSISTANT_REFUSAL)
    return {
      state: 'warn',
      explanation: explain(
        `${text}, as Home Assistant does to a reverse proxy that it does not trust`,
        "in its http settings, turn on use_x_forwarded_for, and add the agent's address, which its log names, to trusted_proxies",
      ),
    };
  const hints = [
    ...(sent === undefined ? [allowHost('if it rejects the Host header, ')] : []),
    ...(status === 400 ? ["if it rejects X-Forwarded-For, add the agent's address to the app's trusted proxies"] : []),
  ];
  return { state: status === 403 ? 'ok' : 'warn', explanation: explain(text, ...hints) };
}

/** Like `explainAnswer`, with one line for a terminal. */
export function describeAnswer(...answer: Parameters<typeof explainAnswer>): {
  readonly state: 'ok' | 'warn';
  readonly text: string;
} {
  const { state, explanation } = explainAnswer(...answer);
  return { state, text: formatExplanation(explanation) };
}

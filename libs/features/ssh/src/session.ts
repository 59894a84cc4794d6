/** The rules for session channels: a shell, a command or a subsystem such as SFTP (RFC 4254, 6). */
import type { ChannelHooks } from './channel.ts';
import type { SshForward } from './forwarding.ts';
import { START_REQUESTS } from './recorded-session.ts';
import type { RecordedSession } from './recorded-session.ts';

const FORWARD_REQUESTS: ReadonlyMap<string, 'agent' | 'x11'> = new Map([
  ['auth-agent-req@openssh.com', 'agent'],
  ['agent-req', 'agent'],
  ['x11-req', 'x11'],
]);

/**
 * Returns the hooks of a session on a node. Unrecorded sessions relay all requests except denied forwards.
 *
 * @param allows Authorizes and audits a forward.
 */
export function sessionHooks(
  allows: (forward: SshForward) => boolean,
  recorded: RecordedSession | undefined,
): ChannelHooks {
  const filter: ChannelHooks['filter'] = (name, fields) => {
    const type = FORWARD_REQUESTS.get(name);
    if (type !== undefined) return allows({ type }) ? 'relay' : 'refuse';
    return recorded?.filter(name, fields) ?? 'relay';
  };
  if (recorded === undefined) return { filter };
  return {
    filter,
    onInput: (data, isStderr) => recorded.input(data, isStderr),
    isInputBlocked: () => recorded.isInputBlocked,
    onOutput: (data, isStderr) => recorded.output(data, isStderr),
    onAcceptorRequest: (name, fields) => recorded.observeNode(name, fields),
    onOutputEnd: () => recorded.end(),
  };
}

/** Returns the hooks of a session without a node, which calls `fail` when the client starts a program. */
export function failingSessionHooks(fail: () => void): ChannelHooks {
  return {
    filter: (name) => {
      if (START_REQUESTS.has(name)) fail();
      return 'accept';
    },
  };
}

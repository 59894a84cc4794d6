/** Tells a connected user when temporary access is about to end, and when it has been extended. */

/** When temporary access ends, in Unix milliseconds. */
export interface AccessEnd {
  readonly untilMs: number;
  /** The ID of the request to extend. Undefined if the access comes from a rule with `until`. */
  readonly request: string | undefined;
  /** What ends, unless it is a rule or a request: the time for which the owner has opened the site, or the login. */
  readonly cause?: 'opening' | 'login';
}

/** `extended` follows only an `ending`. Its `end` is undefined if the access no longer has one. */
export type AccessNotice =
  | { readonly kind: 'ending'; readonly end: AccessEnd }
  | { readonly kind: 'extended'; readonly end: AccessEnd | undefined };

export const ACCESS_WARNING_MS = 300_000;
/** Delay before the first check, so that short commands never print a warning. */
const SETTLED_MS = 5_000;
/** Timers do not follow the wall clock while a machine sleeps, and an extension can arrive at any time. */
const CHECK_INTERVAL_MS = 30_000;
const REMEDIES = {
  rule: 'an administrator can extend it',
  opening: 'the site closes then, unless its owner extends the time with xylem site open',
  login: 'your login expires then, and you must connect again',
} as const;

/** Returns the first of the ends that a session at a root proxy has: by its rules, its site's owner and its login. */
export function findFirstEnd(byRule: AccessEnd | undefined, openUntilMs: number, loginUntilMs: number): AccessEnd {
  // A session that has outlived the opening shows that the owner has extended it. The agent needs a moment to close it.
  const isOpeningFirst = openUntilMs + CHECK_INTERVAL_MS > Date.now() && openUntilMs < loginUntilMs;
  const untilMs = isOpeningFirst ? openUntilMs : loginUntilMs;
  if (byRule !== undefined && byRule.untilMs < untilMs) return byRule;
  return { untilMs, request: undefined, cause: isOpeningFirst ? 'opening' : 'login' };
}

/**
 * Calls `notify` five minutes before the access ends, and again for each later end. Returns a function that stops.
 *
 * @param findEnd Returns the current end, which is in the past if the access is gone, or undefined if the access is
 *   permanent. It must not reject.
 */
export function watchAccessEnd(
  findEnd: () => AccessEnd | undefined | Promise<AccessEnd | undefined>,
  notify: (notice: AccessNotice) => void,
): () => void {
  let isStopped = false;
  let warnedOfMs: number | undefined;
  const check = async (): Promise<void> => {
    const end = await findEnd();
    if (isStopped) return;
    const untilMs = end?.untilMs ?? Infinity;
    const leftMs = untilMs - Date.now();
    const dueInMs = leftMs - ACCESS_WARNING_MS;
    if (end !== undefined && dueInMs <= 0 && leftMs > 0 && untilMs !== warnedOfMs) {
      warnedOfMs = untilMs;
      notify({ kind: 'ending', end });
    } else if (dueInMs > 0 && warnedOfMs !== undefined) {
      warnedOfMs = undefined;
      notify({ kind: 'extended', end });
    }
    timer = setTimeout(() => void check(), Math.min(CHECK_INTERVAL_MS, dueInMs > 0 ? dueInMs : Infinity)).unref();
  };
  let timer = setTimeout(() => void check(), SETTLED_MS).unref();
  return () => {
    isStopped = true;
    clearTimeout(timer);
  };
}

/** Returns the notice as one line for a terminal. */
export function formatAccessNotice(target: string, { kind, end }: AccessNotice): string {
  if (end === undefined) return `your access to ${target} no longer expires`;
  const time = `${new Date(end.untilMs).toISOString().slice(11, 16)} UTC`;
  if (kind === 'extended' && end.cause === 'login') return `your access to ${target} was extended`;
  if (kind === 'extended') return `your access to ${target} was extended until ${time}`;
  const minutes = Math.round((end.untilMs - Date.now()) / 60_000);
  const left = minutes > 1 ? `in ${minutes} minutes` : 'in about a minute';
  const remedy =
    end.request === undefined
      ? REMEDIES[end.cause ?? 'rule']
      : `to stay connected, run: xylem access extend ${end.request}`;
  return `your access to ${target} ends ${left}, at ${time}; ${remedy}`;
}

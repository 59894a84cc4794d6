/**
 * Folds connection events into sessions. A session has one leg for each root proxy that it passed through, and further
 * legs each time it was resumed. A leg is a `dial.allowed` and a `dial.closed` event, of which either may be missing.
 */
import type { AuditLine } from './wording.ts';

/** One connection of a user to a node. Unknown values are empty strings or empty lists. */
export interface AuditSession {
  readonly id: string;
  readonly user: string;
  /** The name of the delegated login that connected. */
  readonly delegate: string;
  /** The name of the key with which a visitor opened the user's published host. */
  readonly publishedKey: string;
  /** The node and port, or the host name of a share. */
  readonly node: string;
  readonly labels: readonly string[];
  /** The Unix or database account. */
  readonly account: string;
  readonly databaseRoles: readonly string[];
  /**
   * True if the account name was only reported by the user's SSH client, which may have logged in to a different
   * account.
   */
  readonly isAccountAnnounced: boolean;
  /** The access path, such as `client` or `terminal`. */
  readonly path: string;
  /** The user's address. */
  readonly source: string;
  readonly rootProxies: readonly string[];
  /** `unknown` means that no end is on record and the session is not known to be open. */
  readonly state: 'open' | 'closed' | 'unknown';
  readonly startedAt: string | null;
  readonly endedAt: string | null;
  readonly durationMs: number | null;
  /** A code such as `clean`, `denied` or `tunnel-lost`. */
  readonly endReason: string;
  readonly endDetail: string;
  /** Bytes that a root proxy had forwarded when it crashed are not counted. */
  readonly upBytes: number;
  readonly downBytes: number;
  /** The rules that allowed the session. For temporary access, this is the rule under which it was requested. */
  readonly rules: readonly string[];
  readonly requests: readonly string[];
  /**
   * True if the session is known to have used an account that a standing rule grants, and therefore did not rely on the
   * access requests in `requests`.
   */
  readonly isRequestUnused: boolean;
  readonly requestReason: string;
  readonly approvedBy: string;
  readonly recordings: readonly string[];
}

/** The counters of a connection that is open now. */
export interface OpenConnectionCounters {
  readonly ageMs: bigint;
  readonly upBytes: bigint;
  readonly downBytes: bigint;
}

export interface SessionLeg {
  readonly opened: AuditLine | undefined;
  readonly closed: AuditLine | undefined;
  /** The earlier of the two events. */
  readonly first: AuditLine;
  readonly startMs: number | undefined;
  /** Whether another root proxy forwarded the leg. */
  readonly isForwarded: boolean;
  readonly isResumed: boolean;
}

/**
 * The access paths on which a grant-only dial, which carries no data, counts as a session because it shows the user a
 * terminal.
 */
const TERMINAL_PATHS: ReadonlySet<string> = new Set(['terminal-watch', 'terminal-takeover']);
const APPROVED_RULE_PREFIX = 'request-';

/** Returns one field of the details as text. */
export function readField(line: AuditLine | undefined, name: string): string {
  return String(line?.details[name] ?? '');
}

/** Returns the ID of an event's session. An event without `session` identifies only its leg. */
export function readSessionId(line: AuditLine): string {
  return readField(line, 'session') || readField(line, 'connection');
}

/** Returns the legs that the events describe, oldest first. */
export function listLegs(lines: readonly AuditLine[]): readonly SessionLeg[] {
  // Skip rerouted dials: a root proxy that reroutes its own connection logs the close under the first leg.
  const dials = lines.filter(({ kind, details }) => kind.startsWith('dial.') && details['rerouted'] !== true);
  const byLeg = Map.groupBy(dials, (line) => `${line.instance} ${readField(line, 'connection')}`);
  const legs = [...byLeg.values()].flatMap((events): SessionLeg[] => {
    const opened = events.find(({ kind }) => kind === 'dial.allowed');
    const closed = events.find(({ kind }) => kind === 'dial.closed');
    const first = opened ?? closed;
    if (first === undefined) return [];
    const earlierMs = opened === undefined ? first.details['durationMs'] : 0;
    const startMs = typeof earlierMs === 'number' ? Date.parse(first.time) - earlierMs : undefined;
    const isForwarded = readField(first, 'source').startsWith('proxy/');
    return [{ opened, closed, first, startMs, isForwarded, isResumed: first.details['resumed'] === true }];
  });
  return legs.sort((a, b) => (a.startMs ?? 0) - (b.startMs ?? 0));
}

/**
 * Returns the sessions of the events that share a user, a node and a session ID. There are several if a client has
 * reused the nonce from which the ID is derived, so that a user cannot hide one session inside another.
 *
 * @param open The connections that are open now, by ID.
 */
export function foldSessions(
  lines: readonly AuditLine[],
  open: ReadonlyMap<string, OpenConnectionCounters>,
): AuditSession[] {
  const isBeginning = (leg: SessionLeg): boolean => !leg.isForwarded && !leg.isResumed;
  const runs: SessionLeg[][] = [];
  for (const leg of listLegs(lines).filter(({ first }) => isSession(first))) {
    const last = runs.at(-1);
    if (last === undefined || (isBeginning(leg) && last.some(isBeginning))) runs.push([leg]);
    else last.push(leg);
  }
  const recorded = lines.filter(({ kind }) => kind === 'recording.started').sort((a, b) => (a.time < b.time ? -1 : 1));
  return runs.flatMap((legs) => describeSession(legs, recorded, open) ?? []);
}

function isSession(line: AuditLine): boolean {
  const { standby, probe, grantOnly } = line.details;
  return standby !== true && probe !== true && (grantOnly !== true || TERMINAL_PATHS.has(readField(line, 'path')));
}

function describeSession(
  all: readonly SessionLeg[],
  recorded: readonly AuditLine[],
  open: ReadonlyMap<string, OpenConnectionCounters>,
): AuditSession | undefined {
  const entries = all.filter(({ isForwarded }) => !isForwarded);
  const legs = entries.length > 0 ? entries : all;
  const beginning = legs.find(({ isResumed }) => !isResumed) ?? all.find(({ isResumed }) => !isResumed);
  const first = (beginning ?? legs[0])?.first;
  if (first === undefined) return undefined;
  const events = all.map((leg) => leg.first);
  const rules = listField(events, 'rules');
  const requestRules = listField(events, 'requestRule');
  const requests = listField(events, 'requests');
  const isOfRequest = (rule: string): boolean => requests.some((id) => rule.startsWith(APPROVED_RULE_PREFIX + id));
  const loggedIn = listField(recorded, 'account').join(',');
  const path = readField(first, 'path');
  const account = loggedIn || readField(first, 'account');
  const isAccountAnnounced = account !== '' && loggedIn === '' && (path === 'client' || path === 'peer');
  const roles = listField(recorded, 'roles');
  const mayUseRequest = (line: AuditLine): boolean =>
    readField(line, 'requests') !== '' && !listField([line], 'standingAccounts').includes(account);
  return {
    id: readSessionId(first),
    user: first.actor.replace(/^user\//, ''),
    delegate: listField(events, 'delegate').join(','),
    publishedKey: listField(events, 'publishedKey').join(','),
    node: readField(first, 'share') || first.subject,
    labels: listField([first], 'labels'),
    account,
    databaseRoles: roles.length > 0 ? roles : listField(events, 'databaseRoles'),
    isAccountAnnounced,
    path,
    source: readField(first, 'source'),
    rootProxies: [...new Set([...legs, ...all].map((leg) => leg.first.instance))],
    ...describeProgress(legs, entries.length > 0 ? all : [], beginning?.startMs, open),
    rules: [...new Set([...rules.filter((rule) => requestRules.length === 0 || !isOfRequest(rule)), ...requestRules])],
    requests,
    isRequestUnused: requests.length > 0 && !isAccountAnnounced && !events.some(mayUseRequest),
    requestReason: [...new Set(events.map((line) => readField(line, 'requestReason')))].filter(Boolean).join('; '),
    approvedBy: listField(events, 'approvedBy').join(','),
    recordings: listField([...events, ...recorded], 'recording'),
  };
}

type Progress = Pick<
  AuditSession,
  'state' | 'startedAt' | 'endedAt' | 'durationMs' | 'endReason' | 'endDetail' | 'upBytes' | 'downBytes'
>;

/**
 * @param others If a leg has no close event because its root proxy crashed, the close events of these legs are used.
 */
function describeProgress(
  legs: readonly SessionLeg[],
  others: readonly SessionLeg[],
  startMs: number | undefined,
  open: ReadonlyMap<string, OpenConnectionCounters>,
): Progress {
  const findLive = (leg: SessionLeg): OpenConnectionCounters | undefined =>
    leg.closed === undefined ? open.get(readField(leg.first, 'connection')) : undefined;
  const findEnds = (leg: SessionLeg): readonly AuditLine[] => {
    if (leg.closed !== undefined) return [leg.closed];
    const source = `proxy/${leg.first.instance}`;
    const forwarded = findLive(leg) ? [] : others.filter(({ first }) => readField(first, 'source') === source);
    return forwarded.flatMap(({ closed }) => closed ?? []);
  };
  const ends = [...new Set(legs.flatMap(findEnds))];
  const count = (name: 'upBytes' | 'downBytes'): number =>
    [...ends.map(({ details }) => details[name]), ...legs.map((leg) => findLive(leg)?.[name])]
      .map((bytes) => Number(bytes) || 0)
      .reduce((sum, bytes) => sum + bytes, 0);
  const last = legs.at(-1);
  const live = last && findLive(last);
  const end = last && findEnds(last).findLast(({ time }) => last.closed !== undefined || time >= last.first.time);
  const untilMs = live === undefined ? Date.parse(end?.time ?? '') : (last?.startMs ?? NaN) + Number(live.ageMs);
  const durationMs = Math.max(0, untilMs - (startMs ?? NaN));
  const reason = readField(end, 'reason');
  return {
    state: live !== undefined ? 'open' : end === undefined ? 'unknown' : 'closed',
    startedAt: startMs === undefined ? null : new Date(startMs).toJSON(),
    endedAt: end?.time ?? null,
    durationMs: Number.isNaN(durationMs) ? null : durationMs,
    endReason: end?.outcome === 'done' && reason === 'peer-reset' ? 'user-left' : reason,
    endDetail: end?.outcome === 'done' ? '' : readField(end, 'detail'),
    upBytes: count('upBytes'),
    downBytes: count('downBytes'),
  };
}

/** Splits `details[name]` of each line at commas, and returns the distinct values. */
function listField(lines: readonly AuditLine[], name: string): string[] {
  return [...new Set(lines.flatMap((line) => readField(line, name).split(',')))].filter((entry) => entry !== '');
}

const END_REASONS: ReadonlyMap<string, string> = new Map([
  ['clean', 'closed'],
  ['user-left', 'closed'],
  ['peer-reset', 'reset by the node'],
  ['tunnel-lost', 'connection lost'],
  ['denied', 'access ended'],
  ['cancelled', 'cancelled'],
  ['timeout', 'timed out'],
  ['shutdown', 'a service stopped'],
  ['drain-deadline', 'a service stopped'],
]);

/** Summarizes how a session ended. `endDetail` may have more information. */
export function describeSessionEnd({ state, endReason }: AuditSession): string {
  if (state === 'closed') return END_REASONS.get(endReason) ?? endReason;
  return state === 'open' ? 'still open' : 'no end on record';
}

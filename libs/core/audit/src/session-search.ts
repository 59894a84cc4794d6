/** Finds the sessions that were open during a period, by paging through the audit log from its newest event. */
import type { access } from '@xylem/wire/access';
import { parseAuditLine } from './filter.ts';
import type { AuditQuery } from './filter.ts';
import { describeSessionEnd, foldSessions, listLegs, readField, readSessionId } from './session.ts';
import type { AuditSession } from './session.ts';
import type { AuditLine } from './wording.ts';

export interface SessionSource {
  readonly search: (request: access.SearchAuditRequest) => Promise<access.SearchAuditResponse>;
  readonly listOpen: () => Promise<access.ListConnectionsResponse>;
  /** Reports why sessions may be missing or incomplete. Called once for each distinct reason. */
  readonly onProblem: (detail: string) => void;
}

/** Maximum expected difference between two root proxies' timestamps for the same moment. */
const SKEW_MS = 30_000;
const PAGE_EVENTS = 4_000;
const MAX_IDS_PER_LOOKUP = 1_000;
/** Bounds the search for the start of a session, which may be in a log that no longer exists. */
const MAX_LOOKUP_PAGES = 16;
/** Close reasons after which a client tries to resume its connection. */
const RESUMABLE: ReadonlySet<string> = new Set(['tunnel-lost', 'peer-reset', 'user-left', 'timeout', 'shutdown']);

/** The events that share a user, node and session ID, keyed by the text of their line. */
type EventGroup = Map<string, AuditLine>;

/**
 * Batches of sessions, which may be empty. The final batch is returned instead of yielded, so that callers can
 * recognize it.
 */
type SessionPages = AsyncGenerator<AuditSession[], AuditSession[]>;

/** Finds the matching sessions, latest start first, in one batch for each page of events. */
export function searchSessions(source: SessionSource, query: AuditQuery): SessionPages {
  return new SessionSearch(source, query).run();
}

class SessionSearch {
  readonly #source: SessionSource;
  readonly #query: AuditQuery;
  /** Matches the events of sessions, whatever their time. */
  readonly #anyEvent: AuditQuery;
  readonly #groups = new Map<string, EventGroup>();
  readonly #open = new Map<string, access.LiveConnection>();
  /** The open connections for which no event has been found yet. */
  readonly #unseen = new Set<string>();
  /** Maps each route (user, node and two root proxies) to the times at which a dial was forwarded along it. */
  readonly #forwards = new Map<string, number[]>();
  readonly #problems = new Set<string>();

  constructor(source: SessionSource, query: AuditQuery) {
    this.#source = source;
    this.#query = query;
    this.#anyEvent = { words: [], afterMs: 0n, beforeMs: 0n, user: query.user, sessionsOnly: true };
  }

  async *run(): SessionPages {
    const { afterMs, beforeMs, labels, request, ids } = this.#query;
    const selected = { ...this.#anyEvent, labels, request, ids };
    // The search starts from now, because a session of the period may have ended at any later time.
    const startedBeforeMs = beforeMs === 0n ? undefined : beforeMs + BigInt(SKEW_MS);
    let isFirst = true;
    await this.#listOpen();
    for await (const sinceMs of this.#read({ ...selected, afterMs, startedBeforeMs }, PAGE_EVENTS)) {
      // A session may have begun since the first listing.
      if (isFirst && this.#listGroups().some((group) => this.#mayContinue(group))) await this.#listOpen();
      isFirst = false;
      const isWhole = (group: EventGroup): boolean => hasBeginning(group) && findEarliest(group) - SKEW_MS >= sinceMs;
      if (sinceMs > 0) yield await this.#take(this.#listGroups().filter(isWhole));
    }
    if (afterMs > 0n) await this.#findOlderOpen(selected);
    const isNarrowed = afterMs > 0n || beforeMs > 0n || Boolean(labels) || Boolean(request);
    if (isNarrowed) await this.#findBeginnings();
    return this.#take(this.#listGroups());
  }

  async #listOpen(): Promise<void> {
    const { connections, leftOut } = await this.#source.listOpen();
    if (leftOut > 0)
      this.#report(
        `${leftOut} open connections exceed the listing limit, so their sessions may show "no end on record"`,
      );
    for (const connection of connections) {
      if (!this.#open.has(connection.id)) this.#unseen.add(connection.id);
      this.#open.set(connection.id, connection);
    }
  }

  /**
   * Adds the matching events to their groups. Yields the time back to which the log has been read completely, and 0 at
   * the end.
   */
  async *#read(query: AuditQuery, enough: number): AsyncGenerator<number> {
    let { beforeMs } = query;
    do {
      const { lines, sinceMs, silent } = await this.#source.search({ ...query, beforeMs, enough });
      for (const problem of silent) this.#report(problem);
      for (const text of lines) this.#add(text);
      beforeMs = sinceMs > query.afterMs ? sinceMs : 0n;
      yield Number(beforeMs);
    } while (beforeMs > 0n);
  }

  #add(text: string): void {
    const line = parseAuditLine(text);
    const key = keyOf(line);
    this.#groups.set(key, (this.#groups.get(key) ?? new Map<string, AuditLine>()).set(text, line));
    this.#unseen.delete(readField(line, 'connection'));
    const [, peer] = /^peer (.+)$/.exec(readField(line, 'way')) ?? [];
    if (peer === undefined || !isDialEvent(line)) return;
    const route = `${line.actor} ${hostOf(line)} proxy/${line.instance} ${peer}`;
    const times = this.#forwards.get(route) ?? [];
    if (times.push(Date.parse(line.time)) === 1) this.#forwards.set(route, times);
  }

  #listGroups(): EventGroup[] {
    return [...this.#groups.values()].filter((group) => [...group.values()].some(isDialEvent));
  }

  /** Finds the connections that were opened before the period and are still open. */
  async #findOlderOpen(selected: AuditQuery): Promise<void> {
    const open = [...this.#unseen].flatMap((id) => this.#open.get(id) ?? []);
    const oldestMs = Date.now() - open.reduce((oldest, { ageMs }) => Math.max(oldest, Number(ageMs)), 0);
    // Search an extra day back, because the client's clock may be far less accurate than a root proxy's.
    const afterMs = BigInt(Math.max(0, oldestMs - 24 * 3_600_000));
    const wanted = new Set(selected.ids?.split(','));
    const ids = selected.ids ? [...wanted] : open.map(({ id }) => id);
    const isFound = (): boolean => open.every(({ id }) => !this.#unseen.has(id));
    if (!isFound()) await this.#lookUp(ids, { ...selected, afterMs, beforeMs: this.#query.afterMs }, isFound);
  }

  /** Finds the earlier events of sessions that began before the period, or under other labels or another request. */
  async #findBeginnings(): Promise<void> {
    const startsMs = (group: EventGroup): number =>
      listLegs([...group.values()]).find(({ isResumed }) => !isResumed)?.startMs ?? 0;
    const isOlder = (group: EventGroup): boolean => findEarliest(group) < Number(this.#query.afterMs);
    const groups = this.#listGroups().filter((group) => !hasBeginning(group) || isOlder(group));
    const [afterMs, beforeMs] = groups.reduce(
      ([from, to], group) => [Math.min(from, startsMs(group)), Math.max(to, findEarliest(group))],
      [Infinity, Number(this.#query.afterMs)],
    );
    if (groups.length === 0) return;
    const period = { afterMs: BigInt(Math.max(0, afterMs - SKEW_MS)), beforeMs: BigInt(beforeMs + 1) };
    const isFound = (sinceMs: number): boolean =>
      groups.every((group) => hasBeginning(group) && findEarliest(group) - SKEW_MS >= sinceMs);
    await this.#lookUp(groups.map(idOf), { ...this.#anyEvent, ...period }, isFound);
  }

  async #lookUp(ids: readonly string[], query: AuditQuery, isFound: (sinceMs: number) => boolean): Promise<void> {
    for (let from = 0; from < ids.length; from += MAX_IDS_PER_LOOKUP) {
      const some = ids.slice(from, from + MAX_IDS_PER_LOOKUP).join(',');
      let pages = 0;
      for await (const sinceMs of this.#read({ ...query, ids: some }, PAGE_EVENTS)) {
        if (sinceMs === 0 || isFound(sinceMs)) break;
        if (++pages < MAX_LOOKUP_PAGES) continue;
        this.#report('some session events were not read because they are far outside the period; widen the period');
        break;
      }
    }
  }

  /** Removes groups from the search, and returns their sessions that match the query. */
  async #take(groups: readonly EventGroup[]): Promise<AuditSession[]> {
    const { labels, request } = this.#query;
    // Fetch the events that the filter may have missed: a session may have resumed under other labels or another access
    // request, and the recordings of an extended request carry only the extension's ID.
    const isCut = (group: EventGroup): boolean => this.#mayContinue(group) || (Boolean(request) && isExtended(group));
    const cut = labels || request ? groups.filter(isCut) : [];
    const afterMs = BigInt(cut.reduce((from, group) => Math.min(from, findEarliest(group)), Number.MAX_SAFE_INTEGER));
    await this.#lookUp(cut.map(idOf), { ...this.#anyEvent, afterMs }, () => false);
    const sessions = groups.flatMap((group) => {
      const lines = [...group.values()];
      if (lines[0] !== undefined) this.#groups.delete(keyOf(lines[0]));
      return this.#isCopy(lines) ? [] : foldSessions(lines, this.#open);
    });
    return sessions
      .filter((session) => matchesSession(session, this.#query))
      .sort((a, b) => (Date.parse(b.startedAt ?? '') || 0) - (Date.parse(a.startedAt ?? '') || 0));
  }

  #mayContinue(group: EventGroup): boolean {
    return foldSessions([...group.values()], this.#open).some(
      ({ state, endReason }) => state === 'unknown' || RESUMABLE.has(endReason),
    );
  }

  /**
   * Whether the events duplicate a session that the forwarding root proxy also logged. They are matched by route and
   * time, because the events may have no shared session ID.
   */
  #isCopy(lines: readonly AuditLine[]): boolean {
    return listLegs(lines).every(({ first, startMs = NaN }) =>
      this.#forwards
        .get(`${first.actor} ${hostOf(first)} ${readField(first, 'source')} ${first.instance}`)
        ?.some((atMs) => Math.abs(atMs - startMs) < SKEW_MS),
    );
  }

  #report(problem: string): void {
    if (!this.#problems.has(problem)) this.#source.onProblem(problem);
    this.#problems.add(problem);
  }
}

function matchesSession(session: AuditSession, { afterMs, beforeMs, words }: AuditQuery): boolean {
  if (beforeMs > 0n && Date.parse(session.startedAt ?? '') >= Number(beforeMs)) return false;
  if (Date.parse(session.endedAt ?? '') < Number(afterMs)) return false;
  if (words.length === 0) return true;
  const text = `${Object.values(session).join(' ')} ${describeSessionEnd(session)}`.toLowerCase();
  return words.every((word) => text.includes(word.toLowerCase()));
}

/**
 * Returns the key by which events are grouped. It includes the user and the node, so that nobody can add events to the
 * session of another user or site.
 */
function keyOf(line: AuditLine): string {
  return `${line.actor} ${hostOf(line)} ${readSessionId(line)}`;
}

/** Returns the subject without its port, because a client may omit the port at first and specify it when it resumes. */
function hostOf({ subject }: AuditLine): string {
  return subject.replace(/:.*/, '');
}

function idOf(group: EventGroup): string {
  const [line] = group.values();
  return line === undefined ? '' : readSessionId(line);
}

function isDialEvent({ kind }: AuditLine): boolean {
  return kind.startsWith('dial.');
}

function hasBeginning(group: EventGroup): boolean {
  return [...group.values()].some(({ kind, details }) => kind === 'dial.allowed' && details['resumed'] !== true);
}

function isExtended(group: EventGroup): boolean {
  return [...group.values()].some(({ details }) => details['extends'] !== undefined);
}

function findEarliest(group: EventGroup): number {
  return [...group.values()].reduce((earliest, { time }) => Math.min(earliest, Date.parse(time)), Infinity);
}

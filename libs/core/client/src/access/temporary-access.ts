/** Keeps the user informed about the temporary access on which a command's connections depend. */
import { setTimeout as sleep } from 'node:timers/promises';
import { ACCESS_WARNING_MS, formatAccessNotice, watchAccessEnd } from '@xylem/api';
import type { AccessEnd, AccessRequestView } from '@xylem/api';
import { escapeUnprintable, formatTarget } from '@xylem/base';
import type { Target } from '@xylem/base';
import type { carry } from '@xylem/wire';
import type { access } from '@xylem/wire/access';

/** How long to wait for a registry before printing an expiry warning or the reason for a closed connection. */
const LOOKUP_MS = 5_000;
const MAX_WATCHED_TARGETS = 100;

type ListNodes = (leaf: string) => Promise<access.ListNodesResponse>;

interface Watched {
  readonly requests: readonly string[];
  readonly untilMs: number;
  readonly openUntilMs: number;
  readonly stop: () => void;
}

/**
 * Warns before temporary access ends, and explains revocations. A grant contains only the expiry that applied at the
 * time of the dial, so extensions and revocations are fetched from a registry.
 */
export class TemporaryAccessWatch {
  readonly #listRequests: () => Promise<readonly AccessRequestView[]>;
  readonly #note: (text: string) => void;
  readonly #listNodes: ListNodes;
  /** The lookup in progress. Connections that close at the same time share it. */
  #pending: Promise<readonly AccessRequestView[]> | undefined;
  readonly #watched = new Map<string, Watched>();

  constructor(
    listRequests: () => Promise<readonly AccessRequestView[]>,
    note: (text: string) => void,
    listNodes: ListNodes,
  ) {
    this.#listNodes = listNodes;
    this.#listRequests = listRequests;
    this.#note = note;
  }

  /**
   * Warns before the grant ends. All connections to the target share one warning.
   *
   * @param isSsh Whether this is an SSH connection, which also closes when access to one of its accounts expires.
   */
  watch(target: Target, grant: carry.Grant | undefined, isSsh: boolean): void {
    if (grant === undefined) return;
    const usesPrivileges = isSsh || grant.kubernetesGroups.length > 0 || grant.databaseRoles.length > 0;
    const untilMs = Number((usesPrivileges ? grant.privilegesUntilMs : undefined) ?? grant.untilMs);
    const name = formatTarget(target);
    const openUntilMs = Number(grant.openUntilMs ?? 0);
    const known = this.#watched.get(name);
    if (known?.untilMs === untilMs && known.openUntilMs === openUntilMs) return;
    known?.stop();
    this.#watched.delete(name);
    if ((untilMs === 0 && openUntilMs === 0) || this.#watched.size >= MAX_WATCHED_TARGETS) return;
    const { requests } = grant;
    let end: AccessEnd = { untilMs, request: requests[0] };
    const findEnd = async (): Promise<AccessEnd> => {
      if (requests.length > 0 && isNear(end.untilMs)) end = findLatestEnd(await this.#lookUp(), end);
      return end;
    };
    const stops = [findEnd, this.#followOpening(target, openUntilMs)].map((find) =>
      watchAccessEnd(find, (notice) => this.#note(`xylem: ${escapeUnprintable(formatAccessNotice(name, notice))}\n`)),
    );
    this.#watched.set(name, { requests, untilMs, openUntilMs, stop: () => stops.forEach((stop) => stop()) });
  }

  /**
   * Returns a function that looks up when a site opened with `xylem site open --for` closes again. The node list shows
   * whether the owner has extended that time.
   */
  #followOpening({ leaf, node }: Target, grantedUntilMs: number): () => Promise<AccessEnd> {
    let untilMs = grantedUntilMs;
    return async () => {
      const list = isNear(untilMs) ? await this.#listNodes(leaf).catch(() => undefined) : undefined;
      const listed = list?.leaves.flatMap(({ nodes }) => nodes).find(({ name }) => name === node);
      // If no end time is listed, keep the known one.
      untilMs = listed?.openUntilMs ?? untilMs;
      return { untilMs, request: undefined, cause: 'opening' };
    };
  }

  /**
   * Returns a clause that says who revoked access to the target, or an empty string. The clause is appended to the
   * agent's reason for closing the connection.
   */
  async explainClose(target: Target): Promise<string> {
    const { requests = [] } = this.#watched.get(formatTarget(target)) ?? {};
    if (requests.length === 0) return '';
    const views = await this.#lookUp();
    const originals = new Set(views.filter(({ id }) => requests.includes(id)).map(getOriginalId));
    // Ignore extensions that were withdrawn before approval, because they cannot have closed a connection.
    const revoked = views.find(
      (view) => view.status === 'revoked' && view.decidedBy !== null && originals.has(getOriginalId(view)),
    );
    if (revoked === undefined) return '';
    const comment = revoked.comment === '' ? '' : ` (${revoked.comment})`;
    return escapeUnprintable(`; ${revoked.revokedBy} revoked request ${getOriginalId(revoked)}${comment}`);
  }

  close(): void {
    for (const { stop } of this.#watched.values()) stop();
  }

  /** Fetches the access requests. Resolves with an empty list if no registry responds in time. */
  #lookUp(): Promise<readonly AccessRequestView[]> {
    this.#pending ??= this.#listRequests()
      .catch(() => [])
      .finally(() => (this.#pending = undefined));
    return Promise.race([this.#pending, sleep(LOOKUP_MS, [], { ref: false })]);
  }
}

function isNear(untilMs: number): boolean {
  return untilMs > Date.now() && untilMs <= Date.now() + ACCESS_WARNING_MS;
}

/** Finds the request that expires at `known.untilMs`, and returns the end of its latest approved extension. */
function findLatestEnd(views: readonly AccessRequestView[], known: AccessEnd): AccessEnd {
  const ending = views.find(({ expiresAt }) => Date.parse(expiresAt) === known.untilMs);
  if (ending === undefined) return known;
  const request = getOriginalId(ending);
  const approved = views.filter((view) => view.status === 'approved' && getOriginalId(view) === request);
  const [last] = approved.toSorted((a, b) => Date.parse(b.expiresAt) - Date.parse(a.expiresAt));
  return { untilMs: last === undefined ? 0 : Date.parse(last.expiresAt), request: last?.id };
}

function getOriginalId(view: AccessRequestView): string {
  return view.extends ?? view.id;
}

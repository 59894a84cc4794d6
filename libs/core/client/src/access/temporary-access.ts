/** Keeps the user informed about the temporary access on which a command's connections depend. */
import { setTimeout as sleep } from 'node:timers/promises';
import { ACCESS_WARNING_MS, formatAccessNotice, watchAccessEnd } from '@xylem/api';
import type { AccessEnd, AccessRequestView } from '@xylem/api';
import { escapeUnprintable, formatTarget } from '@xylem/base';
import type { Target } from '@xylem/base';
import type { carry } from '@xylem/wire';

/** The time that a warning or the cause of a close waits for a registry. */
const LOOKUP_MS = 5_000;
const MAX_WATCHED_TARGETS = 100;

interface Watched {
  readonly requests: readonly string[];
  readonly untilMs: number;
  readonly stop: () => void;
}

/** A grant names the end of the access at the time of the dial. Only a registry knows of extensions and revocations. */
export class TemporaryAccessWatch {
  readonly #listRequests: () => Promise<readonly AccessRequestView[]>;
  readonly #note: (text: string) => void;
  /** The lookup in progress, which connections that close together share. */
  #pending: Promise<readonly AccessRequestView[]> | undefined;
  readonly #watched = new Map<string, Watched>();

  constructor(listRequests: () => Promise<readonly AccessRequestView[]>, note: (text: string) => void) {
    this.#listRequests = listRequests;
    this.#note = note;
  }

  /**
   * Warns before the grant ends, once for all connections to the target.
   *
   * @param isSsh Whether the connection also closes when one of its accounts expires.
   */
  watch(target: Target, grant: carry.Grant | undefined, isSsh: boolean): void {
    if (grant === undefined) return;
    const usesPrivileges = isSsh || grant.kubernetesGroups.length > 0 || grant.databaseRoles.length > 0;
    const untilMs = Number((usesPrivileges ? grant.privilegesUntilMs : undefined) ?? grant.untilMs);
    const name = formatTarget(target);
    if (this.#watched.get(name)?.untilMs === untilMs) return;
    this.#watched.get(name)?.stop();
    this.#watched.delete(name);
    if (untilMs === 0 || this.#watched.size >= MAX_WATCHED_TARGETS) return;
    const { requests } = grant;
    let end: AccessEnd = { untilMs, request: requests[0] };
    const findEnd = async (): Promise<AccessEnd> => {
      const leftMs = end.untilMs - Date.now();
      if (requests.length > 0 && leftMs > 0 && leftMs <= ACCESS_WARNING_MS)
        end = findLatestEnd(await this.#lookUp(), end);
      return end;
    };
    const stop = watchAccessEnd(findEnd, (notice) =>
      this.#note(`xylem: ${escapeUnprintable(formatAccessNotice(name, notice))}\n`),
    );
    this.#watched.set(name, { requests, untilMs, stop });
  }

  /** Returns who revoked the access to the target, as a clause to append to the agent's cause, or an empty string. */
  async explainClose(target: Target): Promise<string> {
    const { requests = [] } = this.#watched.get(formatTarget(target)) ?? {};
    if (requests.length === 0) return '';
    const views = await this.#lookUp();
    const originals = new Set(views.filter(({ id }) => requests.includes(id)).map(getOriginalId));
    // A withdrawn extension that was never approved has closed nothing.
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

  /** Resolves with no requests if no registry answers in time. */
  #lookUp(): Promise<readonly AccessRequestView[]> {
    this.#pending ??= this.#listRequests()
      .catch(() => [])
      .finally(() => (this.#pending = undefined));
    return Promise.race([this.#pending, sleep(LOOKUP_MS, [], { ref: false })]);
  }
}

/** Follows the request that ends at the known time to its last approved extension. */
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

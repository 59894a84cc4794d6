/**
 * Orders the events of several registries, whose clocks may be wrong. A log's own order is always right. Between logs,
 * the store revision in each event decides; see `AuditEntry.revision`. Releases before 0.9 log no revision.
 */
import type { LocatedAuditLine } from '@xylem/audit';
import { userChange } from '../../accounts/users/user-change.ts';
import type { RollbackRecord } from '../../store/checkpoints.ts';
import type { LoggedChange, PlacedLine } from './logged-change.ts';

type Placed = Pick<PlacedLine, 'place'>;

/** The withdrawals that a later event can undo, and the other events that set the same state. */
const REVERSIBLE = /^(?:user\.(?:put|deactivated)|labels\.changed|identity\.revoked)$/;
const REVERSING = /^(?:user\.(?:invited|reactivated)|identity\.joined)$/;

export class EventOrder {
  readonly #backup: { readonly atMs: number; readonly revision: number };
  readonly #rollback: RollbackRecord | undefined;
  #index = 0;
  /** Whether every event has a revision, and no log shows that revisions were used twice. */
  #hasRevisions = true;

  constructor(backup: { readonly atMs: number; readonly revision: number }, rollback: RollbackRecord | undefined) {
    this.#backup = backup;
    this.#rollback = rollback;
  }

  /**
   * Returns a function that takes the events of one log, in file order. Where a revision contradicts an event's time,
   * the function corrects `atMs`, by which the replay places the event relative to the backup and to a rollback.
   */
  beginLog(): (event: LocatedAuditLine) => PlacedLine {
    let place = { revision: 0, atMs: 0, index: 0 };
    return (event) => {
      const { revision = 0, kind } = event;
      // An event that was logged ahead of its change counts one more than an event that follows it at once.
      if (!kind.startsWith('log.') && (revision === 0 || revision < place.revision - 1)) this.#hasRevisions = false;
      const [highest, index] = [Math.max(place.revision, revision), (this.#index += 1)];
      place = { revision: highest, atMs: Math.max(place.atMs, event.atMs), index };
      const { detectedAtMs = Infinity, detectedRevision = 0 } = this.#rollback ?? {};
      const atMs = revision > 0 && revision < detectedRevision ? Math.min(event.atMs, detectedAtMs) : event.atMs;
      const isAfterBackup = highest > this.#backup.revision;
      return { ...event, atMs: isAfterBackup ? Math.max(atMs, this.#backup.atMs) : atMs, place, isAfterBackup };
    };
  }

  /** Call this once all logs have been read. Without revisions, it follows the clocks; see `findUnprovenReversals`. */
  readonly compare = ({ place: a }: Placed, { place: b }: Placed): number =>
    (this.#hasRevisions ? a.revision - b.revision : 0) || a.atMs - b.atMs || a.index - b.index;
}

/** Orders two events while the logs are still being read. */
export function isEarlier(a: PlacedLine, b: PlacedLine): boolean {
  const hasRevisions = a.revision !== undefined && b.revision !== undefined;
  return ((hasRevisions ? a.place.revision - b.place.revision : 0) || a.place.atMs - b.place.atMs) < 0;
}

/**
 * Returns the withdrawals that another registry's event may undo in the replay, although only the clocks say that it
 * came later.
 */
export function findUnprovenReversals(events: readonly LoggedChange[]): readonly LoggedChange[] {
  const isEdit = ({ kind }: LoggedChange): boolean => REVERSIBLE.test(kind) || REVERSING.test(kind);
  // Other events of a user repeat the user's groups.
  const states = events.filter((event) => isEdit(event) || userChange.safeParse(event.change).success);
  return [...Map.groupBy(states, ({ subject }) => subject).values()].flatMap((ofSubject) => {
    const lastEdits = new Map(ofSubject.filter(isEdit).map((event) => [event.instance, event]));
    return [...lastEdits.values()].filter((edit) => {
      const { proven = [], unproven = [] } = Object.groupBy(
        ofSubject.slice(ofSubject.indexOf(edit) + 1),
        ({ instance, revision = -1 }) =>
          instance === edit.instance || revision >= (edit.revision ?? Infinity) ? 'proven' : 'unproven',
      );
      return REVERSIBLE.test(edit.kind) && unproven.length > 0 && !proven.some(isEdit);
    });
  });
}

import { PROBLEMS } from '@xylem/status/problems';
import type { Occurrence } from '@xylem/status/problems';

/** How many checks must find a problem before it is announced. Checks are 30 s apart by default. */
const START_CHECKS = 5;
const RESOLVE_CHECKS = 10;
/** How many extra checks a due announcement waits, so that problems of the same kind are announced together. */
const GROUP_CHECKS = 10;
/**
 * A resolved problem that recurs within this many checks is flapping. A flapping problem counts as resolved only after
 * it has been absent for this many checks.
 */
const FLAP_CHECKS = 120;
/**
 * Limit on tracked problems, which keeps each receiver's record of announced problems below etcd's request size limit.
 */
const MAX_TRACKED = 8_000;

interface Tracked {
  occurrence: Occurrence;
  isActive: boolean;
  isFlapping: boolean;
  /** The number of checks that have found the problem, not necessarily in a row. */
  present: number;
  /** The number of checks since the problem was last found. */
  absent: number;
}

export function keyOf({ problem, subject }: Occurrence): string {
  return `${problem} ${subject}`;
}

/**
 * Decides which problems to announce. It ignores brief problems, and batches the start and end of problems of the same
 * kind.
 */
export class ProblemDebouncer {
  readonly #tracked = new Map<string, Tracked>();

  /** @param announced The problems that receivers already know of. */
  constructor(announced: readonly Occurrence[]) {
    for (const occurrence of announced) this.#track(occurrence, true);
  }

  /**
   * Records one check, and returns the active problems.
   *
   * @param isHidden Whether the check could have missed a problem. If so, this check does not count toward resolving
   * that problem.
   */
  update(found: readonly Occurrence[], isHidden: (occurrence: Occurrence) => boolean): Occurrence[] {
    const current = new Map(found.map((occurrence) => [keyOf(occurrence), occurrence]));
    // Near the limit, forget inactive problems to make room for new problems.
    if (this.#tracked.size + current.size > MAX_TRACKED)
      for (const [key, { isActive }] of this.#tracked) if (!isActive && !current.has(key)) this.#tracked.delete(key);
    for (const [key, occurrence] of current) if (!this.#tracked.has(key)) this.#track(occurrence, false);
    for (const [key, entry] of this.#tracked) {
      const occurrence = current.get(key);
      if (occurrence !== undefined) Object.assign(entry, { occurrence, present: entry.present + 1, absent: 0 });
      else if (!entry.isActive || !isHidden(entry.occurrence)) entry.absent += 1;
      if (entry.absent >= RESOLVE_CHECKS) entry.present = 0;
      if (!entry.isActive && entry.absent >= (entry.isFlapping ? FLAP_CHECKS : RESOLVE_CHECKS))
        this.#tracked.delete(key);
    }
    for (const group of Map.groupBy(this.#tracked.values(), ({ occurrence }) => occurrence.problem).values()) {
      const starting = group.filter(({ isActive, absent }) => !isActive && absent === 0);
      for (const entry of selectDue(starting, ({ present }) => present - START_CHECKS)) entry.isActive = true;
      const ending = group.filter(({ isActive, absent }) => isActive && absent > 0);
      const overdue = ({ absent, isFlapping }: Tracked): number => absent - (isFlapping ? FLAP_CHECKS : RESOLVE_CHECKS);
      for (const entry of selectDue(ending, overdue)) Object.assign(entry, { isActive: false, isFlapping: true });
    }
    return [...this.#tracked.values()].filter(({ isActive }) => isActive).map(({ occurrence }) => occurrence);
  }

  #track(occurrence: Occurrence, isActive: boolean): void {
    if (this.#tracked.size < MAX_TRACKED)
      this.#tracked.set(keyOf(occurrence), { occurrence, isActive, isFlapping: false, present: 0, absent: 0 });
  }
}

/**
 * Returns the due entries, but only once all entries are due or one has been due for `GROUP_CHECKS`.
 *
 * @param overdue The number of checks since an entry became due, which is negative until then.
 */
function selectDue(entries: readonly Tracked[], overdue: (entry: Tracked) => number): readonly Tracked[] {
  const due = entries.filter((entry) => overdue(entry) >= 0);
  return due.length === entries.length || due.some((entry) => overdue(entry) >= GROUP_CHECKS) ? due : [];
}

/**
 * Returns a predicate for problems that were not found but may still exist: their check failed or was incomplete, or
 * the machine that reported them is offline.
 */
export function createHiddenTest(
  found: readonly Occurrence[],
  incomplete: readonly string[],
): (occurrence: Occurrence) => boolean {
  const listSubjects = (id: string): string[] =>
    found.flatMap(({ problem, subject }) => (problem === id ? subject : []));
  const failedChecks = new Set(listSubjects('unchecked'));
  const machines = new Set(listSubjects('machine-offline'));
  const sites = new Set([...machines].map((machine) => machine.split('/')[0]));
  return ({ problem, subject }) => {
    if (incomplete.includes(problem) || failedChecks.has(PROBLEMS[problem].check ?? '')) return true;
    if (problem === 'revocation-unconfirmed') return sites.has(subject.split('.')[1]);
    if (problem === 'app-down') return sites.has(/\.([^.]+):\d+\)$/.exec(subject)?.[1]);
    return problem !== 'approval-pending' && machines.has(subject.replace(/^agent /, ''));
  };
}

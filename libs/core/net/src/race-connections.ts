import type { SilentEndpoints } from './silent-endpoints.ts';

/**
 * Tries the candidates in order, starting the next one when the previous one fails or is slow to respond. Resolves with
 * the first connection that opens, and destroys any that open later. Several attempts can run at once, so `open` must
 * send nothing that is unsafe to repeat.
 *
 * If all candidates fail, rejects with the highest-ranked failure; ties go to the earliest candidate. There must be at
 * least one candidate.
 *
 * @param silentMs Time after which a candidate counts as slow. With `Infinity`, only a failure starts the next one.
 * @param memory Records the candidates that were overtaken, and moves them to the end of later races.
 * @param graceMs Postpones the next candidate while the slow ones make progress.
 */
export function raceConnections<Candidate, Opened extends { destroy(): unknown }>(
  candidates: readonly Candidate[],
  silentMs: number,
  open: (candidate: Candidate) => Promise<Opened>,
  rank: (failure: unknown) => number = () => 0,
  memory?: SilentEndpoints<Candidate>,
  graceMs: () => number = () => 0,
): Promise<Opened> {
  const { promise, resolve, reject } = Promise.withResolvers<Opened>();
  const ordered = memory?.order(candidates) ?? candidates;
  const failures: unknown[] = [];
  let [started, failed, answered] = [0, 0, false];
  let silent: NodeJS.Timeout | undefined;
  const won = (opened: Opened, winner: Candidate, position: number): void => {
    if (answered) return void opened.destroy();
    answered = true;
    clearTimeout(silent);
    for (const [index, earlier] of ordered.slice(0, position).entries())
      if (!(index in failures)) memory?.markSilent(earlier);
    memory?.markResponsive(winner);
    resolve(opened);
  };
  const hedge = (): void => {
    const waitMs = graceMs();
    if (waitMs > 0) silent = setTimeout(hedge, waitMs);
    else startNext();
  };
  const startNext = (): void => {
    clearTimeout(silent);
    const index = started;
    const candidate = ordered[index];
    if (candidate === undefined) return;
    started += 1;
    if (started < ordered.length && silentMs !== Infinity) silent = setTimeout(hedge, silentMs);
    open(candidate).then(
      (opened) => won(opened, candidate, index),
      (failure: unknown) => {
        failures[index] = failure;
        failed += 1;
        if (answered) return;
        if (failed < ordered.length) startNext();
        else reject(failures.toSorted((a, b) => rank(b) - rank(a))[0]);
      },
    );
  };
  startNext();
  return promise;
}

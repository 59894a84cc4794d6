import { setTimeout as sleep } from 'node:timers/promises';

const POLL_MS = 100;
const ANSWER_MS = 1_000;

/**
 * Waits until a service is ready for its work. Resolves with undefined then, and with what it lacks when that takes too long.
 *
 * @param ops Its `ops.listen`.
 */
export async function awaitReady(ops: string, deadlineMs: number): Promise<string | undefined> {
  const giveUpAt = performance.now() + deadlineMs;
  for (;;) {
    const lacking = await readReadiness(ops);
    if (lacking === undefined || performance.now() > giveUpAt) return lacking;
    await sleep(POLL_MS);
  }
}

async function readReadiness(ops: string): Promise<string | undefined> {
  try {
    const answer = await fetch(`http://${ops}/readyz`, { signal: AbortSignal.timeout(ANSWER_MS) });
    return answer.ok ? undefined : (await answer.text()).trim().replaceAll('\n', ', ');
  } catch {
    return `no service answers at ${ops}`;
  }
}

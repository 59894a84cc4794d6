import { spawn } from 'node:child_process';
import { setTimeout as sleep } from 'node:timers/promises';
import { directFetch } from '@xylem/net';
import { REPORT_READINESS_COMMAND, selfCommand } from '@xylem/client/host/self-command';

const POLL_MS = 100;
const ANSWER_MS = 1_000;
export const REPORT_DEADLINE_MS = 30_000;

/**
 * Polls a service's /readyz. Resolves with undefined once the service is ready. If the deadline passes first, resolves
 * with the reason why the service is not ready.
 *
 * @param ops The service's `ops.listen` address.
 */
export async function awaitReady(ops: string, deadlineMs: number): Promise<string | undefined> {
  const retryDeadline = performance.now() + deadlineMs;
  for (;;) {
    const lacking = await readReadiness(ops);
    if (lacking === undefined || performance.now() > retryDeadline) return lacking;
    await sleep(POLL_MS);
  }
}

/** Waits for a service that has just started, and returns a line that says whether it is ready. */
export async function describeReadiness(ops: string, service: string, effect: string): Promise<string> {
  const lacking = await awaitReady(ops, REPORT_DEADLINE_MS);
  return lacking === undefined
    ? `${service} is ready, and ${effect}\n`
    : `${service} is not ready (${lacking}); it will keep retrying; check its log for the cause\n`;
}

export function reportReadinessFromChild(...report: Parameters<typeof describeReadiness>): void {
  const [program, ...args] = [...selfCommand(), REPORT_READINESS_COMMAND, String(process.pid), ...report];
  spawn(program, args, { stdio: ['ignore', 'ignore', 'inherit'] })
    .on('error', () => undefined)
    .unref();
}

/** Runs in the child process that reports readiness. That process exits silently when its parent exits. */
export async function reportReadiness([parent, ops = '', service = '', effect = '']: readonly string[]): Promise<void> {
  setInterval(() => String(process.ppid) === parent || process.exit(), POLL_MS).unref();
  process.stderr.write(await describeReadiness(ops, service, effect));
}

async function readReadiness(ops: string): Promise<string | undefined> {
  try {
    const answer = await directFetch(`http://${ops}/readyz`, { signal: AbortSignal.timeout(ANSWER_MS) });
    return answer.ok ? undefined : (await answer.text()).trim().replaceAll('\n', ', ');
  } catch {
    return `no response from ${ops}; check that the service is running and that this is its ops.listen address`;
  }
}

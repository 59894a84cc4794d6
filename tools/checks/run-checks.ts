import type { Check, CheckOutcome } from './check.ts';

/** Concurrency is low because most checks already use several cores. */
const CONCURRENCY = 2;

/** Names of the checks that did not pass. */
interface CheckResults {
  readonly failed: readonly string[];
  readonly skipped: readonly string[];
}

/** Runs `checks` and prints one line for each, followed by the output of a failure. */
export async function runChecks(root: string, checks: readonly Check[]): Promise<CheckResults> {
  const waiting = [...checks];
  const outcomes = new Map<Check, CheckOutcome['kind']>();
  const worker = async (): Promise<void> => {
    for (let check = waiting.shift(); check !== undefined; check = waiting.shift()) {
      const startedAt = performance.now();
      const outcome = await outcomeOrError(check, root);
      print(check, outcome, performance.now() - startedAt);
      outcomes.set(check, outcome.kind);
    }
  };
  await Promise.all(Array.from({ length: CONCURRENCY }, worker));
  const named = (kind: CheckOutcome['kind']): readonly string[] =>
    checks.filter((check) => outcomes.get(check) === kind).map(({ name }) => name);
  return { failed: named('failed'), skipped: named('skipped') };
}

async function outcomeOrError(check: Check, root: string): Promise<CheckOutcome> {
  try {
    return await check.run(root);
  } catch (error) {
    return { kind: 'failed', output: error instanceof Error ? (error.stack ?? error.message) : String(error) };
  }
}

function print({ name, purpose }: Check, outcome: CheckOutcome, durationMs: number): void {
  const seconds = `${(durationMs / 1000).toFixed(1)} s`;
  if (outcome.kind === 'passed') {
    console.log(`✔ ${name} (${outcome.note ?? purpose}; ${seconds})`);
    return;
  }
  if (outcome.kind === 'skipped') {
    console.log(`- ${name} (skipped: ${outcome.reason}; ${seconds})`);
    return;
  }
  console.log(`✖ ${name} (${purpose}; ${seconds})`);
  console.log(outcome.output.replaceAll(/^/gm, '    '));
}

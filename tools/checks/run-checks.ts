import { stripVTControlCharacters } from 'node:util';

import type { Check } from './check.ts';
import { runNx } from './nx.ts';

/** Concurrency is low because most checks already use several cores. */
const CONCURRENCY = 2;
/** The line that tools/check-one.ts prints for a check that passed. nx replays it from its cache. */
const PASSED = /^✔ ([\w-]+) \(/gm;

/**
 * Runs `checks` as the nx targets `check-<name>`, and returns the names of those that did not pass. nx does not repeat
 * a check that has passed with the same inputs.
 */
export async function runChecks(root: string, checks: readonly Check[]): Promise<readonly string[]> {
  const names = checks.map(({ name }) => name);
  const targets = `--targets=${names.map((name) => `check-${name}`).join()}`;
  const args = ['run-many', targets, `--parallel=${CONCURRENCY}`, '--output-style=static'];
  const { output } = await runNx(root, args, (text) => process.stdout.write(text));
  const passed = new Set([...stripVTControlCharacters(output).matchAll(PASSED)].map(([, name]) => name));
  return names.filter((name) => !passed.has(name));
}

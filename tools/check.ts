/** `npm run check [-- <name>... [--fix]]` runs all or selected checks from `npm run verify`, without the tests. */
import { dirname } from 'node:path';
import { parseArgs } from 'node:util';

import { CHECKS, SCHEDULED_CHECKS } from './checks/catalogue.ts';
import { runChecks } from './checks/run-checks.ts';

const root = dirname(import.meta.dirname);
const { values, positionals } = parseArgs({ options: { fix: { type: 'boolean' } }, allowPositionals: true });
const all = [...CHECKS, ...SCHEDULED_CHECKS];
const unknown = positionals.find((name) => !all.some((check) => check.name === name));
if (unknown !== undefined) {
  console.error(`Unknown check "${unknown}". Available checks:`);
  for (const { name, purpose } of all) console.error(`  ${name.padEnd(16)}${purpose}`);
  process.exit(2);
}
const chosen = positionals.length === 0 ? CHECKS : all.filter((check) => positionals.includes(check.name));
if (values.fix === true) {
  for (const check of chosen) await check.fix?.(root);
}
const failed = await runChecks(root, chosen);
if (failed.length > 0) console.error(`\nNot passed: ${failed.join(', ')}`);
process.exit(failed.length > 0 ? 1 : 0);

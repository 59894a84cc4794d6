import { join } from 'node:path';

import { boundaries } from './boundaries.ts';
import type { Check } from './check.ts';
import { commandOutcome } from './command.ts';
import { deadCode } from './dead-code.ts';
import { lint } from './lint.ts';
import { lockfile } from './lockfile.ts';
import { newestNode } from './newest-node.ts';
import { generated, protoBreaking, protoLint } from './proto.ts';
import { testJobs } from './test-jobs.ts';
import { tidy } from './tidy.ts';
import { typecheck } from './typecheck.ts';

const format: Check = {
  name: 'format',
  purpose: 'all files are formatted with oxfmt',
  run: (root) => commandOutcome(root, 'oxfmt', ['--list-different']),
  fix: (root) => commandOutcome(root, 'oxfmt', []),
};

/** The nightly workflow runs ten times as many. */
const SEEDS = 200;

const simulation: Check = {
  name: 'simulation',
  purpose: 'every invariant holds in the fault simulation',
  run: (root) => commandOutcome(root, process.execPath, [join(root, 'apps/sim/src/main.ts'), '--seeds', String(SEEDS)]),
};

/** The checks that `npm run verify` runs before the tests, fastest first. */
export const CHECKS: readonly Check[] = [
  format,
  lint,
  tidy,
  testJobs,
  boundaries,
  deadCode,
  protoLint,
  protoBreaking,
  generated,
  lockfile,
  typecheck,
  simulation,
];

/** Checks whose result can change without a commit. They run on a schedule, or by name. */
export const SCHEDULED_CHECKS: readonly Check[] = [newestNode];

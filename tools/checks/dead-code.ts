import type { Check } from './check.ts';
import { commandOutcome } from './command.ts';

/** Checks for unused exports, dependencies and files, as configured in knip.json. */
export const deadCode: Check = {
  name: 'dead-code',
  purpose: 'every file, export and dependency is used',
  run: (root) => commandOutcome(root, 'knip', ['--no-config-hints', '--no-progress']),
};

import { SCRIPT_IN_CI, SCRIPT_NAMES, testScript } from './scripts.ts';

for (const name of SCRIPT_NAMES) if (name !== SCRIPT_IN_CI) testScript(name);

import { SCRIPT_IN_CI, testScript } from './scripts.ts';

testScript(SCRIPT_IN_CI);

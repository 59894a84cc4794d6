/** `npm run test:extended [-- <part of a path>...]`: the slow suites, in files named `*.extended.test.ts`. */
import { testCommand } from './testing/test-command.ts';

process.exit(await testCommand('extended', process.argv.slice(2)));

/** `npm run test:all [-- <part of a path>...]`: the tests that CI runs, which are all but the extended ones. */
import { testCommand } from './testing/test-command.ts';

process.exit(await testCommand('all', process.argv.slice(2)));

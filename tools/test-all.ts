/** `npm run test:all [-- <part of a path>...]`: the tests that CI runs, which are those of `npm test` and the long ones. */
import { testCommand } from './testing/test-command.ts';

process.exit(await testCommand('all', process.argv.slice(2)));

/** `npm test [-- <part of a path>...]`: the files that testing/selection.ts selects, or the matching files. */
import { testCommand } from './testing/test-command.ts';

process.exit(await testCommand('standard', process.argv.slice(2)));

/** `npm test [-- <part of a path>...]`: all tests except the long and the extended ones, or the matching files. */
import { testCommand } from './testing/test-command.ts';

process.exit(await testCommand('standard', process.argv.slice(2)));

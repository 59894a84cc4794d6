import { writeSync } from 'node:fs';
import { VERSION } from '@xylem/service/version';
import { clearProgress } from './terminal/progress.ts';
import { SERVICES, startService } from './host/services.ts';
import { canRedraw } from './terminal/terminal.ts';

void run(process.argv.slice(2));

/** Loads what the command needs: a service has no use for the other commands, nor `--version` for any. */
async function run([command = '', ...rest]: readonly string[]): Promise<void> {
  if (command === '--version') return print(`${VERSION}\n`);
  // `xylem root-proxy join` and `xylem registry join` are CLI commands; all other arguments go to the service.
  if (SERVICES.has(command) && (rest[0] !== 'join' || command === 'leaf-agent')) return startService(command, rest);
  const { createProgram, explain } = await import('./commands/program.ts');
  try {
    await createProgram({
      out: print,
      note(text) {
        clearProgress();
        process.stderr.write(text);
      },
      color: process.env['NO_COLOR'] === undefined && canRedraw(1),
      // process.stdout is opened by its first use: `connect` has standard output for itself.
      get rows() {
        return canRedraw(1) ? process.stdout.rows : undefined;
      },
    }).parseAsync();
  } catch (error) {
    const { status, text } = explain(error);
    process.exitCode = status;
    if (text !== '') writeSync(2, text);
    // A connection that failed leaves standard input open: nothing else is wanted from it.
    process.exit();
  }
}

/** Not before there is something to say: `connect` has standard output for itself. */
function print(text: string): void {
  clearProgress();
  if (process.stdout.listenerCount('error') === 0) process.stdout.on('error', unwritable);
  process.stdout.write(text);
}

function unwritable(error: NodeJS.ErrnoException): never {
  // Whoever reads has seen enough.
  if (error.code === 'EPIPE') process.exit();
  const reason = error.code === 'ENOSPC' ? 'no space is left' : error.message;
  writeSync(2, `xylem: standard output cannot be written: ${reason}\n`);
  process.exit(1);
}

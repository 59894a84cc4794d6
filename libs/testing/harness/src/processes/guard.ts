/**
 * Wraps a program that ignores standard input, such as sshd, and stops it when the wrapper's standard input closes.
 * Usage: `node guard.ts <program> [args...]`. The wrapper exits when the program does.
 */
import { spawn } from 'node:child_process';
import { onParentExit } from './parent-exit.ts';

const KILL_AFTER_MS = 2_000;
const [program, ...args] = process.argv.slice(2);
if (program === undefined) {
  process.stderr.write('usage: guard.ts <program> [args...]\n');
  process.exit(2);
}

const child = spawn(program, args, { stdio: ['ignore', 'inherit', 'inherit'] });
const stop = (): void => {
  child.kill('SIGTERM');
  setTimeout(() => child.kill('SIGKILL'), KILL_AFTER_MS).unref();
};
onParentExit(stop);
process.on('SIGTERM', stop);
process.on('SIGINT', stop);
child.on('error', (error) => {
  process.stderr.write(`${program}: ${error.message}\n`);
  process.exit(1);
});
child.on('exit', (code) => process.exit(code ?? 0));

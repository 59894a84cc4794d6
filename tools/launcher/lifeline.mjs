/**
 * Stops the launched program gracefully if the launcher is killed, which it detects when file descriptor 3 closes.
 * The launcher preloads this module as `lifeline.mjs?launcher=<process id>`. The program's own children inherit the
 * import, but it has no effect in them.
 */
import { Socket } from 'node:net';
import { isMainThread } from 'node:worker_threads';

const launcher = Number(new URL(import.meta.url).searchParams.get('launcher'));

if (isMainThread && process.ppid === launcher) {
  const lifeline = new Socket({ fd: 3 });
  const stop = () => process.kill(process.pid, 'SIGTERM');
  lifeline.once('end', stop).once('error', stop).resume().unref();
}

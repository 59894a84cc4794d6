import type { Rig } from '@xylem/harness';
import { READY_MS } from './run.ts';
import type { BenchCommand } from './run.ts';

/**
 * Creates a namespace that lasts as long as the rig, and runs a shell script with `args` in it.
 * Resolves with the prefix that runs a command there.
 */
export async function createNamespace(
  rig: Rig,
  name: string,
  kind: '--net' | '--mount',
  script: string,
  ...args: readonly string[]
): Promise<BenchCommand> {
  const hold = `${script}\necho '{"event":"ready"}'; exec cat`;
  const holder = rig.run(name, 'unshare', [kind, 'sh', '-ec', hold, 'sh', ...args]);
  await rig.recorder
    .until(`${name} is ready`, () => rig.recorder.events('ready', name)[0], READY_MS)
    .catch(() => Promise.reject(holder.failure('could not set up its namespace:')));
  return ['nsenter', `--target=${holder.pid}`, kind];
}

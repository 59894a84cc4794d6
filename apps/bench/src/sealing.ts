import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { childEnvironment } from '@xylem/harness';
import type { Rig } from '@xylem/harness';
import type { BenchCommand } from './run.ts';

/** Returns the command that runs the `xylem` CLI as the rig's user. */
export function userCommand(rig: Rig, root: string, ...args: readonly string[]): BenchCommand {
  return [...rig.xylem, '--root', root, '--identity-dir', rig.user.path, ...args];
}

/** Rejects unless `xylem top` lists at least `expected` connections and all of them are sealed. */
export async function assertConnectionsSealed(rig: Rig, root: string, expected: number): Promise<void> {
  const [program, ...args] = userCommand(rig, root, 'top', '--json');
  const { stdout } = await promisify(execFile)(program, args, { env: childEnvironment() });
  // The output comes from the CLI under test, so it is not validated.
  const { connections } = JSON.parse(stdout) as { connections: readonly { sealed: boolean }[] };
  const sealed = connections.filter((connection) => connection.sealed).length;
  if (sealed < expected || sealed < connections.length) {
    throw new Error(`expected ${expected} connections, all sealed, but xylem top printed:\n${stdout}`);
  }
}

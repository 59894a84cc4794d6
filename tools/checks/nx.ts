import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';

import type { CommandResult } from './command.ts';

const DEADLINE_MS = 30 * 60_000;
/** By default nx starts a process for each plugin, and takes over the terminal. */
const SETTINGS = { NX_ISOLATE_PLUGINS: 'false', NX_TUI: 'false' };

/** Runs nx and returns its standard output, which `onOutput` receives as it arrives. Standard error is inherited. */
export async function runNx(
  root: string,
  args: readonly string[],
  onOutput?: (text: string) => void,
): Promise<CommandResult> {
  const child = spawn(join(root, 'node_modules', '.bin', 'nx'), args, {
    cwd: root,
    env: { ...process.env, ...SETTINGS },
    stdio: ['ignore', 'pipe', 'inherit'],
    timeout: DEADLINE_MS,
  });
  let output = '';
  child.stdout.setEncoding('utf8').on('data', (text: string) => {
    output += text;
    onOutput?.(text);
  });
  await once(child, 'close');
  return { ok: child.exitCode === 0, output };
}

import { spawnSync } from 'node:child_process';

import { APT_SCRIPT } from '@xylem/testkit/apt-script';
import { missingTools, PACKAGES, type HostTool } from '@xylem/testkit/host-tools';

const APT_DEADLINE_MS = 10 * 60_000;

/** Installs the missing tools if apt-get can run without a password prompt. Returns those that are still missing. */
export function ensureHostTools(
  path: string,
  tools: readonly HostTool[],
  log: (message: string) => void,
): readonly HostTool[] {
  const missing = missingTools(path, tools);
  if (missing.length === 0) return [];
  const packages = [...new Set(missing.map((tool) => PACKAGES[tool].debian))].sort();
  const apt = aptCommand(path);
  if (apt !== undefined) {
    log(`Installing ${packages.join(', ')} with apt-get because the tests need them. No service is started.`);
    const result = spawnSync(apt[0], [...apt.slice(1), 'sh', '-c', APT_SCRIPT, 'sh', ...packages], {
      stdio: ['ignore', 'pipe', 'pipe'],
      encoding: 'utf8',
      timeout: APT_DEADLINE_MS,
    });
    if (result.status !== 0) process.stderr.write(`${result.stdout}${result.stderr}`);
  }
  return missingTools(path, missing);
}

/** Returns the prefix for running a command as root without a password, or undefined if that or apt-get is missing. */
function aptCommand(path: string): readonly [string, ...string[]] | undefined {
  if (missingTools(path, ['apt-get']).length > 0) return undefined;
  if (process.getuid?.() === 0) return ['env'];
  const sudo = spawnSync('sudo', ['-n', 'true'], { stdio: 'ignore' });
  return sudo.status === 0 ? ['sudo', '-n'] : undefined;
}

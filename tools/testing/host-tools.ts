import { spawnSync } from 'node:child_process';
import { accessSync, constants } from 'node:fs';
import { delimiter, join } from 'node:path';
import { APT_SCRIPT } from '@xylem/testkit/apt-script';

/** A program that tests need, and the Debian and Homebrew packages that provide it. */
interface HostTool {
  readonly command: string;
  readonly debian: string;
  readonly brew: string;
}

export const HOST_TOOLS: readonly HostTool[] = [
  { command: 'etcd', debian: 'etcd-server', brew: 'etcd' },
  { command: 'etcdctl', debian: 'etcd-client', brew: 'etcd' },
  { command: 'haproxy', debian: 'haproxy', brew: 'haproxy' },
  { command: 'sshd', debian: 'openssh-server', brew: 'openssh' },
  { command: 'ssh', debian: 'openssh-client', brew: 'openssh' },
  { command: 'faketime', debian: 'faketime', brew: 'libfaketime' },
  { command: 'git', debian: 'git', brew: 'git' },
  { command: 'rsync', debian: 'rsync', brew: 'rsync' },
  { command: 'ansible', debian: 'ansible-core', brew: 'ansible' },
  { command: 'openssl', debian: 'openssl', brew: 'openssl' },
  { command: 'curl', debian: 'curl', brew: 'curl' },
  { command: 'python3', debian: 'python3', brew: 'python' },
  { command: 'chromium', debian: 'chromium', brew: 'chromium' },
  { command: 'psql', debian: 'postgresql', brew: 'postgresql' },
  { command: 'tinyproxy', debian: 'tinyproxy-bin', brew: 'tinyproxy' },
  { command: 'prometheus', debian: 'prometheus', brew: 'prometheus' },
  { command: 'iperf3', debian: 'iperf3', brew: 'iperf3' },
  { command: 'ip', debian: 'iproute2', brew: 'iproute2mac' },
  { command: 'nc', debian: 'netcat-openbsd', brew: 'netcat' },
  { command: 'dig', debian: 'bind9-dnsutils', brew: 'bind' },
  { command: 'dnsmasq', debian: 'dnsmasq-base', brew: 'dnsmasq' },
  { command: 'rpmbuild', debian: 'rpm', brew: 'rpm' },
  { command: 'zsh', debian: 'zsh', brew: 'zsh' },
  { command: 'fish', debian: 'fish', brew: 'fish' },
  { command: 'pebble', debian: 'pebble', brew: 'pebble' },
];

/** Directories where packages install servers, which may not be in PATH. */
const SYSTEM_DIRECTORIES = [
  '/usr/local/sbin',
  '/usr/local/bin',
  '/usr/sbin',
  '/usr/bin',
  '/sbin',
  '/bin',
  '/opt/homebrew/bin',
];

const APT_DEADLINE_MS = 10 * 60_000;

export type HostToolsResult = { readonly kind: 'present' } | { readonly kind: 'missing'; readonly message: string };

/** Returns `path` with the usual server directories appended. */
export function withServerPaths(path: string): string {
  const directories = path.split(delimiter).filter((directory) => directory !== '');
  return [...directories, ...SYSTEM_DIRECTORIES.filter((directory) => !directories.includes(directory))].join(
    delimiter,
  );
}

/** Returns the tools that are not found in `path`. */
export function missingTools(path: string, tools: readonly HostTool[] = HOST_TOOLS): readonly HostTool[] {
  return tools.filter(
    ({ command }) => !path.split(delimiter).some((directory) => isExecutable(join(directory, command))),
  );
}

/** Finds the servers that tests need, and installs missing ones if apt-get can run without a password prompt. */
export function ensureHostTools(path: string, log: (message: string) => void): HostToolsResult {
  const missing = missingTools(path);
  if (missing.length === 0) return { kind: 'present' };
  const packages = uniqueSorted(missing.map((tool) => tool.debian));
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
  const stillMissing = missingTools(path);
  return stillMissing.length === 0
    ? { kind: 'present' }
    : { kind: 'missing', message: formatInstallHint(stillMissing) };
}

/** Returns a message with the command that installs `tools`. */
export function formatInstallHint(tools: readonly HostTool[]): string {
  const commands = tools.map((tool) => tool.command).join(', ');
  const install =
    process.platform === 'darwin'
      ? `brew install ${uniqueSorted(tools.map((tool) => tool.brew)).join(' ')}`
      : `sudo apt-get install --no-install-recommends ${uniqueSorted(tools.map((tool) => tool.debian)).join(' ')}`;
  return `The tests need ${commands}. Run \`${install}\` and try again.`;
}

/** Returns the prefix for running a command as root without a password, or undefined if that or apt-get is missing. */
function aptCommand(path: string): readonly [string, ...string[]] | undefined {
  const apt: HostTool = { command: 'apt-get', debian: 'apt', brew: '' };
  if (missingTools(path, [apt]).length > 0) return undefined;
  if (process.getuid?.() === 0) return ['env'];
  const sudo = spawnSync('sudo', ['-n', 'true'], { stdio: 'ignore' });
  return sudo.status === 0 ? ['sudo', '-n'] : undefined;
}

function isExecutable(file: string): boolean {
  try {
    accessSync(file, constants.X_OK);
    return true;
  } catch {
    return false;
  }
}

function uniqueSorted(names: readonly string[]): readonly string[] {
  return [...new Set(names)].sort();
}

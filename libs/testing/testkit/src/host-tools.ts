import { accessSync, constants } from 'node:fs';
import { delimiter, join } from 'node:path';

/** The programs that tests need, and the Debian and Homebrew packages that provide them. */
export const PACKAGES = {
  etcd: { debian: 'etcd-server', brew: 'etcd' },
  etcdctl: { debian: 'etcd-client', brew: 'etcd' },
  haproxy: { debian: 'haproxy', brew: 'haproxy' },
  sshd: { debian: 'openssh-server', brew: 'openssh' },
  ssh: { debian: 'openssh-client', brew: 'openssh' },
  'ssh-keygen': { debian: 'openssh-client', brew: 'openssh' },
  faketime: { debian: 'faketime', brew: 'libfaketime' },
  git: { debian: 'git', brew: 'git' },
  rsync: { debian: 'rsync', brew: 'rsync' },
  ansible: { debian: 'ansible-core', brew: 'ansible' },
  openssl: { debian: 'openssl', brew: 'openssl' },
  curl: { debian: 'curl', brew: 'curl' },
  python3: { debian: 'python3', brew: 'python' },
  chromium: { debian: 'chromium', brew: undefined },
  psql: { debian: 'postgresql', brew: 'postgresql' },
  tinyproxy: { debian: 'tinyproxy-bin', brew: 'tinyproxy' },
  prometheus: { debian: 'prometheus', brew: 'prometheus' },
  iperf3: { debian: 'iperf3', brew: 'iperf3' },
  ip: { debian: 'iproute2', brew: 'iproute2mac' },
  nc: { debian: 'netcat-openbsd', brew: 'netcat' },
  dig: { debian: 'bind9-dnsutils', brew: 'bind' },
  dnsmasq: { debian: 'dnsmasq-base', brew: 'dnsmasq' },
  rpmbuild: { debian: 'rpm', brew: 'rpm' },
  zsh: { debian: 'zsh', brew: 'zsh' },
  fish: { debian: 'fish', brew: 'fish' },
  pebble: { debian: 'pebble', brew: undefined },
} as const;

export type HostTool = keyof typeof PACKAGES;

export const HOST_TOOLS = Object.keys(PACKAGES) as readonly HostTool[];

/** Directories where packages install servers, which may not be in PATH. */
const SYSTEM_DIRECTORIES = [
  '/usr/local/sbin',
  '/usr/local/bin',
  '/usr/sbin',
  '/usr/bin',
  '/sbin',
  '/bin',
  '/opt/homebrew/bin',
  '/opt/homebrew/sbin',
];

/** Returns `path` with the usual server directories appended. */
export function withServerPaths(path: string): string {
  const directories = path.split(delimiter).filter((directory) => directory !== '');
  return [...directories, ...SYSTEM_DIRECTORIES.filter((directory) => !directories.includes(directory))].join(
    delimiter,
  );
}

/** Returns the tools that are not found in `path`. */
export function missingTools<Name extends string>(path: string, tools: readonly Name[]): readonly Name[] {
  return tools.filter((tool) => !path.split(delimiter).some((directory) => isExecutable(join(directory, tool))));
}

/** Returns a message with the command that installs `tools`. */
export function formatInstallHint(tools: readonly HostTool[], platform = process.platform): string {
  const source = platform === 'darwin' ? 'brew' : 'debian';
  const packages = tools.flatMap((tool) => PACKAGES[tool][source] ?? []);
  const install = source === 'brew' ? 'brew install' : 'sudo apt-get install --no-install-recommends';
  const remedy =
    packages.length < tools.length ? 'run the tests on Debian' : `run: ${install} ${[...new Set(packages)].join(' ')}`;
  return `Cannot find ${tools.join(', ')}. Add ${tools.length > 1 ? 'them' : 'it'} to PATH, or ${remedy}`;
}

function isExecutable(file: string): boolean {
  try {
    accessSync(file, constants.X_OK);
    return true;
  } catch {
    return false;
  }
}

import { delimiter, isAbsolute } from 'node:path';

/**
 * Reads an environment variable. An empty value is treated as unset, because Compose and Helm pass unset variables as
 * empty strings.
 */
export function variable(name: string): string | undefined {
  const value = process.env[name];
  return value?.trim() === '' ? undefined : value;
}

/** Reports whether TERM declares a terminal without support for escape sequences. */
export function isDumbTerminal(): boolean {
  return process.env['TERM'] === 'dumb';
}

/** Reports whether this machine probably cannot open a browser for the user, as on a jump host or in a container. */
export function lacksLocalBrowser(): boolean {
  const isSet = (name: string): boolean => (process.env[name] ?? '') !== '';
  if (['BROWSER', 'DISPLAY', 'WAYLAND_DISPLAY', 'WSL_DISTRO_NAME'].some(isSet)) return false;
  return process.platform === 'linux' || isSet('SSH_CONNECTION');
}

/** Returns the environment if this process runs in a GitHub Actions job. */
export function githubActionsEnvironment(): NodeJS.ProcessEnv | undefined {
  return process.env['GITHUB_ACTIONS'] === 'true' ? process.env : undefined;
}

/** Returns the absolute directories in PATH. */
export function searchPath(): readonly string[] {
  return (process.env['PATH'] ?? '').split(delimiter).filter((directory) => isAbsolute(directory));
}

/** Returns the environment variables for commands that load a service's configuration. */
export function serviceEnvironment(): NodeJS.ProcessEnv {
  return process.env;
}

/** Internal variable through which `xylem ssh` passes its process ID to its ProxyCommand. */
const SSH_WRAPPER_PID = '_XYLEM_SSH_PID';

/** Returns the environment for the ssh process that `xylem ssh` starts. */
export function sshEnvironment(): NodeJS.ProcessEnv {
  return { ...process.env, [SSH_WRAPPER_PID]: String(process.pid) };
}

/** Returns the socket of the user's SSH agent, if the environment names one. */
export function sshAgentSocket(): string | undefined {
  return process.env['SSH_AUTH_SOCK'] || undefined;
}

/** Returns the process ID of the parent `xylem ssh` command, if this is the environment of its ProxyCommand. */
export function sshWrapperPid(env: NodeJS.ProcessEnv = process.env): number | undefined {
  const pid = Number(env[SSH_WRAPPER_PID]);
  return Number.isInteger(pid) && pid > 1 ? pid : undefined;
}

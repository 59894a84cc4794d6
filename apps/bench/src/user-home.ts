import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { access } from 'node:fs/promises';
import { userInfo } from 'node:os';
import { dirname, join } from 'node:path';
import { xylemCommand } from '@xylem/harness';
import type { Rig, Service } from '@xylem/harness';
import { createNamespace } from './namespace.ts';
import { retryUntilReady, runCommand } from './run.ts';
import type { BenchCommand } from './run.ts';

export interface UserHome {
  readonly env: NodeJS.ProcessEnv;
  /** Prefix for commands that run ssh, which ignores HOME and takes the home directory from /etc/passwd. */
  readonly launcher: BenchCommand;
}

/** Creates a private home directory with a profile for the rig's user, and installs the SSH configuration in it. */
export async function createUserHome(
  rig: Rig,
  name: string,
  root: string,
  bin: readonly string[] = [],
): Promise<UserHome> {
  const home = join(rig.directory, name);
  const [profile, passwd] = [join(home, '.config', 'xylem'), join(home, 'passwd')];
  cpSync(rig.user.path, profile, { recursive: true, verbatimSymlinks: true });
  writeFileSync(join(profile, 'client.yaml'), JSON.stringify({ root: [root] }));
  // SSH certificates come from the address that is stored with the login.
  const metadata = join(profile, 'current', 'identity.json');
  writeFileSync(metadata, readFileSync(metadata, 'utf8').replaceAll('127.0.0.1', root.replace(/:\d+$/, '')));
  const { username, uid, gid } = userInfo();
  writeFileSync(passwd, `${username}:x:${uid}:${gid}::${home}:/bin/sh\n`);
  const launcher = await createNamespace(rig, name, '--mount', 'mount -n --bind "$1" /etc/passwd', passwd);
  // The SSH configuration starts the first xylem in PATH, where npm puts the sources.
  const PATH = [dirname(xylemCommand()[0]), ...bin, process.env['PATH']].join(':');
  const env = { PATH, HOME: home, LC_ALL: 'C.UTF-8', _XYLEM_NAMES_DIR: join(home, 'names') };
  await runCommand([...launcher, ...xylemCommand(), 'ssh-config', '--install'], env);
  return { env, launcher };
}

/** Starts `xylem up`, and waits until commands can reach it. */
export async function startUp(rig: Rig, { env, launcher }: UserHome): Promise<Service> {
  const variables = Object.entries(env).map(([name, value]) => `${name}=${value}`);
  const up = rig.run('up', 'env', ['-i', ...variables, ...launcher, ...xylemCommand(), 'up', '--foreground']);
  await retryUntilReady([up], () => access(`${env['HOME']}/.config/xylem/background/endpoint.json`));
  return up;
}

/** Returns a function that runs the command, and resolves with its duration in milliseconds. */
export function timed({ env }: UserHome, command: BenchCommand): () => Promise<number> {
  return async () => {
    const startedAt = performance.now();
    await runCommand(command, env);
    return performance.now() - startedAt;
  };
}

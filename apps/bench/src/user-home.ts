import { cpSync, writeFileSync } from 'node:fs';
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
export async function createUserHome(rig: Rig, name: string, root: string): Promise<UserHome> {
  const home = join(rig.directory, name);
  const [profile, passwd] = [join(home, '.config', 'xylem'), join(home, 'passwd')];
  cpSync(rig.user.path, profile, { recursive: true, verbatimSymlinks: true });
  writeFileSync(join(profile, 'client.yaml'), JSON.stringify({ root: [root] }));
  const { username, uid, gid } = userInfo();
  writeFileSync(passwd, `${username}:x:${uid}:${gid}::${home}:/bin/sh\n`);
  const launcher = await createNamespace(rig, name, '--mount', 'mount -n --bind "$1" /etc/passwd', passwd);
  // The SSH configuration starts the first xylem in PATH, where npm puts the sources.
  const PATH = `${dirname(xylemCommand()[0])}:${process.env['PATH']}`;
  const env = { PATH, HOME: home, _XYLEM_NAMES_DIR: join(home, 'names') };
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

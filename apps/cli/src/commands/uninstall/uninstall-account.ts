/** Plans the steps that remove from a user's account whatever `xylem up` and the features have set up. */
import { execFile } from 'node:child_process';
import { rmSync } from 'node:fs';
import { promisify } from 'node:util';
import { errorMessage, escapeUnprintable } from '@xylem/base';
import { Autostart } from '@xylem/platform/desktop';
import * as z from 'zod';
import { variable } from '@xylem/client/terminal/config';
import { listProfiles, standardDirectory } from '@xylem/client/profiles/profiles';
import { selfCommand } from '@xylem/client/host/self-command';
import type { UninstallStep, HostHooks } from '@xylem/client/host/host-hooks';
import { readControlEndpoint } from '@xylem/client/background/control';
import { queryBackground, stopBackground } from '../../shared/background/lifecycle.ts';

const ACCOUNT_TIMEOUT_MS = 60_000;

/** Plans the steps for the account that runs this process. */
export async function planOwnAccount(
  features: readonly HostHooks[],
  note: (text: string) => void,
): Promise<readonly UninstallStep[]> {
  const steps: UninstallStep[] = [];
  try {
    const autostart = new Autostart();
    if (autostart.isEnabled())
      steps.push({ what: `the autostart entry ${autostart.location}`, run: () => autostart.disable() });
    if (
      ['running', 'unresponsive'].includes((await queryBackground()).state) ||
      readControlEndpoint('on-demand') !== undefined
    )
      steps.push({ what: 'the background client', run: () => stopBackground() });
    for (const { uninstall } of features) steps.push(...(uninstall?.planAccount?.() ?? []));
  } catch (error) {
    // An unreadable home directory must not prevent the removal of the services.
    note(`warning: cannot inspect this account: ${errorMessage(error)}\n`);
  }
  return steps;
}

/** Plans the deletion of this account's logins, which only `--purge` carries out. */
export function planOwnLogins(): readonly UninstallStep[] {
  const [directory, names] = [standardDirectory(), listProfiles().map(({ name }) => name)];
  const what = `the logins and settings in ${directory} (profiles: ${names.join(', ')})`;
  return names.length === 0 ? [] : [{ what, run: () => rmSync(directory, { recursive: true, force: true }) }];
}

/**
 * Plans the steps for the account that ran sudo. The steps run as that account, so that root never follows the user's
 * symlinks.
 */
export async function planSudoAccount(
  part: 'setup' | 'logins',
  note: (text: string) => void,
): Promise<readonly UninstallStep[]> {
  const [uid, gid] = [Number(variable('SUDO_UID')), Number(variable('SUDO_GID'))];
  if (process.getuid?.() !== 0 || !(uid > 0 && gid >= 0)) return [];
  const user = variable('SUDO_USER') ?? `uid ${uid}`;
  const [program = '', ...args] = selfCommand();
  const env = { PATH: variable('PATH'), XDG_CONFIG_HOME: variable('XDG_CONFIG_HOME') };
  const run = async (action: 'plan' | 'remove'): Promise<readonly string[]> => {
    try {
      const options = { uid, gid, env, cwd: '/', timeout: ACCOUNT_TIMEOUT_MS };
      const { stdout, stderr } = await promisify(execFile)(
        program,
        [...args, 'uninstall', `--account=${action}`, ...(part === 'logins' ? ['--purge'] : [])],
        options,
      );
      note(stderr);
      return z.array(z.string()).parse(JSON.parse(stdout)).map(escapeUnprintable);
    } catch (error) {
      const cause = errorMessage(error).trim().split('\n').at(-1);
      note(`warning: the account of ${user} is unchanged (${cause}); run xylem uninstall again without sudo\n`);
      return [];
    }
  };
  let removal: Promise<unknown> | undefined;
  return (await run('plan')).map((what) => ({ what: `${what} (${user})`, run: () => (removal ??= run('remove')) }));
}

/** The one line that `xylem ssh-config --install` keeps in ~/.ssh/config. */
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { editForeignFile, readForeignFile } from '@xylem/platform';
import { removeEarlierEntries } from './printed-entries.ts';
import { formatInclude, SSH_INSTALLATION, sshInstallationPath } from './installation.ts';

const INCLUDED = `/xylem/${SSH_INSTALLATION}/config`;
const INCLUDE = String.raw`Include[ \t=]+(?:"[^"\n]*${INCLUDED}"|\S*${INCLUDED})[ \t]*(?:#.*)?\r?(?:\n|$)`;
const ANY_INCLUDE = new RegExp(String.raw`^[ \t]*${INCLUDE}`, 'gim');
/** Matches only an unindented Include. An indented Include is part of one of the user's own Host blocks. */
const TOP_LEVEL_INCLUDE = new RegExp(`^${INCLUDE}`, 'gim');
export function userSshConfig(home: string): string {
  return join(home, '.ssh', 'config');
}

/**
 * Makes the Include the first line, because ssh keeps the first value of each setting. Also removes the entries that
 * earlier releases printed for the default profile. Those entries match every host name that ends in a site's name.
 */
export function addSshInclude(home: string): ReturnType<typeof editForeignFile> {
  const directory = sshInstallationPath();
  // Prefer a path with `~`. Under `sudo ssh -F`, such a path matches no file. With an absolute path, ssh would find the
  // file and reject it, because another user owns it.
  const isAtHome = process.platform !== 'win32' && home === userInfo().homedir && directory.startsWith(`${home}/`);
  const line = formatInclude(isAtHome ? `~${directory.slice(home.length)}` : directory, 'config');
  return editForeignFile(
    userSshConfig(home),
    (text = '') => line + removeEarlierEntries(text.replaceAll(TOP_LEVEL_INCLUDE, '')),
  );
}

export function hasSshInclude(home: string): boolean {
  return (readForeignFile(userSshConfig(home)) ?? '').search(ANY_INCLUDE) !== -1;
}

/** Reports whether the file changed. Throws a ForeignFileError. */
export function removeSshInclude(home: string): boolean {
  return editForeignFile(userSshConfig(home), (text = '') => text.replaceAll(ANY_INCLUDE, '')).isChanged;
}

import { computed } from '@preact/signals';
import { decodeAddressPart, path } from '../route.ts';
import { session } from '../session.ts';

/** A directory on a node, as encoded in a URL such as `/files/p1/web.berlin:22/var/log`. */
export interface RemoteDirectory {
  /** Address of the SSH server, such as `web.berlin:22`. */
  readonly address: string;
  /** Absolute path. Empty for the user's home directory. */
  readonly folder: string;
  /** The account that every request names, so that a new connection cannot fall back to another one. */
  readonly login?: string;
}

export const currentDirectory = computed<RemoteDirectory>(() => {
  const [, , , address = '', ...folder] = path.value.split('/');
  return { address, folder: folder.map((name) => `/${decodeAddressPart(name)}`).join('') };
});

export function linkTo({ address, folder }: RemoteDirectory): string {
  return `/files/${session.value?.proxy ?? ''}/${address}${folder.split('/').map(encodeURIComponent).join('/')}`;
}

/** Returns the link to the user's home directory on a node. */
export function linkToFiles(address: string): string {
  return linkTo({ address, folder: '' });
}

/** Returns the API URL for the entry `name`, or the directory. It names no root proxy, so that it follows the session. */
export function fileApiUrl(at: RemoteDirectory, verb: string, name = '', parameters = {}): string {
  const file = name === '' ? at.folder : join(at.folder, name);
  const query = new URLSearchParams({ path: file, login: at.login ?? '', ...parameters });
  return `/api/files/${at.address}/${verb}?${query.toString()}`;
}

export function join(folder: string, name: string): string {
  return folder.endsWith('/') ? folder + name : `${folder}/${name}`;
}

/** Omits the default port, as in `web.berlin`. */
export function formatHost(address: string): string {
  return address.replace(/:22$/, '');
}

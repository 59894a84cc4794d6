import { session } from '../session.ts';

/** Returns the account that the user last used on a node, or an empty string. `sessionStorage` is that of one tab. */
export function lastLogin(address: string, storage = localStorage): string {
  return storage.getItem(formatKey(address)) ?? '';
}

export function rememberLogin(address: string, login: string, storage = localStorage): void {
  storage.setItem(formatKey(address), login);
}

function formatKey(address: string): string {
  return `login ${address} ${session.value?.user}`;
}

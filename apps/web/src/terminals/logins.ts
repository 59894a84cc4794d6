import { session } from '../session.ts';

/** Returns the account that the user last used on a node, or an empty string. */
export function lastLogin(address: string): string {
  return localStorage.getItem(formatKey(address)) ?? '';
}

export function rememberLogin(address: string, login: string): void {
  localStorage.setItem(formatKey(address), login);
}

function formatKey(address: string): string {
  return `login ${address} ${session.value?.user}`;
}

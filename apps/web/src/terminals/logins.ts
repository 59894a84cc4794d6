const KEY = 'login ';

/** Returns the account that the user last used on a node, or an empty string. */
export function lastLogin(address: string): string {
  return localStorage.getItem(KEY + address) ?? '';
}

export function rememberLogin(address: string, login: string): void {
  localStorage.setItem(KEY + address, login);
}

/** What the client needs for its first login. `root` is empty if the registry does not know its public address. */
export interface LoginTarget {
  readonly root: string;
  readonly domain: string;
  readonly pin: string;
}

const DEFAULT_DOMAIN = 'xylem.internal';

/** @param user Undefined for single sign-on, where `--reauthenticate` keeps the client from logging in with a code. */
export function formatLoginCommand(
  { root, domain = DEFAULT_DOMAIN, pin }: Partial<LoginTarget>,
  user?: string,
): string {
  return [
    `xylem login --root ${root || `${location.hostname}:${location.port || 443}`}`,
    user === undefined ? '--oidc --reauthenticate' : `--user ${user.includes("'") ? `"${user}"` : user}`,
    pin && `--pin ${pin}`,
    domain !== DEFAULT_DOMAIN && `--domain ${domain}`,
  ]
    .filter(Boolean)
    .join(' ');
}

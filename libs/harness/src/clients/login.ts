/** Access tokens by the front door where they are shown. */
const tokens = new Map<string, string>();

/** Whom connections through this front door are for from now on. */
export function logInAt(frontDoor: string, accessToken: string): void {
  tokens.set(frontDoor, accessToken.trim());
}

/** Renders the access token as a header line. The text is empty when no user has logged in at this front door. */
export function loginLines(frontDoor: string): string {
  const token = tokens.get(frontDoor);
  return token === undefined ? '' : `Proxy-Authorization: Bearer ${token}\r\n`;
}

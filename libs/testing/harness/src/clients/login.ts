/** Access tokens, keyed by HTTP CONNECT proxy address. */
const tokens = new Map<string, string>();

/** Sets the access token for future connections through this HTTP CONNECT proxy. */
export function setProxyAccessToken(proxyAddress: string, accessToken: string): void {
  tokens.set(proxyAddress, accessToken.trim());
}

/** Formats the access token as a header line. Returns an empty string if no user is logged in to this proxy. */
export function formatAuthorizationHeader(proxyAddress: string): string {
  const token = tokens.get(proxyAddress);
  return token === undefined ? '' : `Proxy-Authorization: Bearer ${token}\r\n`;
}

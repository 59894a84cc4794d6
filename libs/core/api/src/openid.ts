const ISSUER = '/openid';
const DISCOVERY = '/.well-known/openid-configuration';

/** The paths of the OpenID provider, at the web UI's address. Apps store the issuer, so it must never change. */
export const OPENID_PATHS = {
  issuer: ISSUER,
  discovery: `${ISSUER}${DISCOVERY}`,
  authorization: `${ISSUER}/authorize`,
  token: `${ISSUER}/token`,
  userinfo: `${ISSUER}/userinfo`,
  keys: `${ISSUER}/keys`,
  signOut: `${ISSUER}/logout`,
} as const;

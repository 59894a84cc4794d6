/**
 * Signed statements and user authentication.
 *
 * `statements/` signs and verifies the JWTs that registries issue (access tokens, sessions, leaf policies and
 * membership) and the signature that a user attaches to each dial. `users/` is the client side of login, logout, single
 * sign-on, passkey approval and publishing, and also encrypts cookies.
 */

export { membershipDigest } from './statements/digest.ts';
export { registryKeyOf } from './statements/registry-key.ts';
export type { StatementKey } from './statements/registry-key.ts';
export {
  SIGNED_DIAL_MS,
  askForDial,
  isSignedDial,
  isUnsigned,
  signDial,
  unsignedDial,
} from './statements/signed-dial.ts';
export type { WantedDial } from './statements/signed-dial.ts';
export { StatementError, StatementSigner } from './statements/signer.ts';
export { CLOCK_TOLERANCE_MS, MAX_POLICY_LIFETIME_MS, MAX_SESSION_LIFETIME_MS } from './statements/types.ts';
export type { AccessToken, LeafPolicy, Session, VerifiedStatement } from './statements/types.ts';
export { VerifiedCertificates } from './statements/verified-certificates.ts';
export { StatementVerifier } from './statements/verifier.ts';
export type { VerifierOptions } from './statements/verifier.ts';
export {
  ACCESS_TOKEN_FILE,
  LOGINS_PATH,
  LOGIN_PATH,
  LOGOUT_PATH,
  PASSKEYS_PATH,
  PASSKEY_PATH,
  isUserPin,
  logIn,
  logOut,
  loginNonce,
  shownRoot,
  trustByPin,
  userPinOf,
  waysToLogIn,
} from './users/login.ts';
export type { LoginProof, StoredLogin } from './users/login.ts';
export { APPROVE_PASSKEY_PATH, approvePasskey } from './users/passkeys.ts';
export { PUBLISH_PATH, askToPublish, publishWish, publishedLogin } from './users/publish.ts';
export type { PublishAnswer, PublishWish } from './users/publish.ts';
export { Seal } from './users/cookie-cipher.ts';
export { SignOn } from './users/sign-on.ts';

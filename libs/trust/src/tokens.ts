/**
 * Signed statements and user authentication.
 *
 * `statements/` signs and verifies the JWTs that registries issue (access tokens, sessions, leaf policies and
 * membership) and the signature that a user attaches to each dial. `users/` is the client side of login, logout, single
 * sign-on, passkey approval and publishing, and also encrypts cookies.
 */

export { membershipDigest } from './statements/digest.ts';
export { loadRegistrySigningKey } from './statements/registry-key.ts';
export type { StatementKey } from './statements/registry-key.ts';
export {
  DIAL_SIGNATURE_TTL_MS,
  createSignedDialRequest,
  verifyDialSignature,
  isUnsigned,
  signDial,
  unsignedDial,
} from './statements/signed-dial.ts';
export type { SignedDialFields } from './statements/signed-dial.ts';
export { StatementError, StatementSigner } from './statements/signer.ts';
export {
  CLOCK_TOLERANCE_MS,
  MAX_ACCESS_LIFETIME_MS,
  MAX_POLICY_LIFETIME_MS,
  MAX_SESSION_LIFETIME_MS,
} from './statements/types.ts';
export type {
  AccessToken,
  LeafPolicy,
  LeafPolicyForm,
  SessionStatement,
  VerifiedStatement,
} from './statements/types.ts';
export { RECONNECT_TIMEOUT_LIMITS_MS } from './statements/types.ts';
export type { UpgradeOrderStatement } from './statements/types.ts';
export { upgradeOrderSchema } from './statements/upgrade-order.ts';
export { VerifiedCertificateCache } from './statements/verified-certificates.ts';
export { StatementVerifier } from './statements/verifier.ts';
export type { VerifierOptions } from './statements/verifier.ts';
export {
  ACCESS_TOKEN_FILE,
  LOGINS_PATH,
  LOGIN_PATH,
  LOGOUT_PATH,
  PASSKEYS_PATH,
  PASSKEY_PATH,
  isCaPin,
  logIn,
  logOut,
  fetchUnverifiedRoot,
  fetchPinnedRoot,
  formatCaPin,
  fetchLoginMethods,
} from './users/login.ts';
export type { LoginProof, StoredLogin } from './users/login.ts';
export { ACCESS_REQUESTS_PATH, accessCommandSchema, sendAccessCommand } from './users/access-requests.ts';
export type {
  AccessCommand,
  AccessRequestList,
  AccessRequestView,
  AccessSummary,
  RequestableNode,
} from './users/access-requests.ts';
export { MFA_PATH, mfaAnswerSchema, mfaChallengeSchema, readMfaProof } from './users/mfa.ts';
export type { MfaAnswer, MfaChallenge, MfaPrompt } from './users/mfa.ts';
export {
  ACCOUNT_PATH,
  INVITATION_PATH,
  answerMfaChallenge,
  sendAccountRequest,
  startMfaChallenge,
} from './users/account.ts';
export type { AccountRequest, AccountSummary } from './users/account.ts';
export { APPROVE_PASSKEY_PATH, approvePasskey } from './users/passkeys.ts';
export { PUBLISH_PATH, sendPublishRequest, publishRequestSchema, publicationLoginId } from './users/publish.ts';
export type { PublishResponse, PublishRequest } from './users/publish.ts';
export { CookieCipher } from './users/cookie-cipher.ts';
export {
  ID_TOKEN_LOGIN_PATH,
  SIGN_ON_CALLBACK_PATH,
  SIGN_ON_FINISH_PATH,
  SIGN_ON_START_PATH,
  SIGN_ON_TIMEOUT_MS,
  SingleSignOnError,
  SingleSignOnFlow,
  cliCallbackUrl,
  createCliCallback,
  signOnFinishSchema,
  signOnSecrets,
  signOnStartSchema,
  signOnStartedSchema,
} from './users/sign-on.ts';
export type { SignOnFinishRequest, SignOnStartRequest } from './users/sign-on.ts';
export { SEALING_PATH, fetchSealRule } from './users/sealing.ts';
export { DEVICE_POLL_PATH, DEVICE_REVIEW_PATH, DEVICE_START_PATH, deviceLoginProof } from './users/device-login.ts';

/**
 * Signs and verifies the JWTs that registries issue (access tokens, sessions, leaf policies and membership), and the
 * signature that a user attaches to each dial.
 */

export { CLAIM_ENCODERS, CLAIM_SCHEMAS } from './statements/claims.ts';
export { membershipDigest } from './statements/digest.ts';
export { applyStatementPatch, createStatementPatch } from './statements/patch.ts';
export { loadRegistrySigningKey } from './statements/registry-key.ts';
export type { StatementKey } from './statements/registry-key.ts';
export {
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
  DIAL_SIGNATURE_TTL_MS,
  MAX_ACCESS_LIFETIME_MS,
  MAX_POLICY_LIFETIME_MS,
  MAX_SESSION_LIFETIME_MS,
  RECONNECT_TIMEOUT_LIMITS_MS,
} from './statements/types.ts';
export type {
  AccessToken,
  AddressStatement,
  LeafPolicy,
  MfaStatement,
  LeafPolicyForm,
  RevocationList,
  SessionStatement,
  VerifiedStatement,
  UpgradeOrderStatement,
} from './statements/types.ts';
export { upgradeOrderSchema } from './statements/upgrade-order.ts';
export { VerifiedCertificateCache } from './statements/verified-certificates.ts';
export {
  StatementVerifier,
  isStatementSignedBy,
  readUnverifiedAddresses,
  readUnverifiedPublicationLogin,
} from './statements/verifier.ts';
export type { VerifierOptions } from './statements/verifier.ts';

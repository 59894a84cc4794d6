/** Signatures by people's SSH keys, which a locked site requires in addition to those of the registry. */
export { findSignerProblem, isSignerUsable, parseAllowedSigners, parseRevokedKeys } from './signers/allowed-signers.ts';
export type { AllowedSigner, SignerList } from './signers/allowed-signers.ts';
export { formatSshFingerprint } from './signers/public-key.ts';
export { readSshSignature } from './signers/signature.ts';
export {
  LOGIN_NAMESPACE,
  MAX_SIGNED_LOGIN_MS,
  RELEASE_NAMESPACE,
  findReleaseProblem,
  listsReleaseFile,
  formatSignedLogin,
  verifySignedLogin,
} from './signers/subjects.ts';
export type { LoginSubject, SignedLogin, VerifiedLogin } from './signers/subjects.ts';
export { endorseDelegation, readEndorsement } from './signers/endorsement.ts';

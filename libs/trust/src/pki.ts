/**
 * Xylem's public key infrastructure.
 *
 * `certificates/` issues and verifies X.509 certificates with SPIFFE identities. `authority/` holds the CA's stored
 * records and its I/O-free decisions on joining, renewal, revocation and root rotation. `joining/` is the enrolment
 * client. `credentials/` stores, reloads and renews a process's own identity. `ssh/` issues SSH certificates and
 * attests host keys.
 */

export { decideJoin, identityToJoin, joinPlan } from './authority/join.ts';
export type { Grant, IssuedFacts, JoinAsk, Refusal, RefusalCode } from './authority/join.ts';
export {
  AUTHORITY_PREFIX,
  AUTHORITY_PREFIX_END,
  IDENTITIES_PREFIX,
  LOGINS_PREFIX,
  PAGE_CERTIFICATE_PREFIX,
  POLICY_KEY,
  REVOCATIONS_PREFIX,
  ROSTER_PREFIX,
  TOKENS_PREFIX,
  TRUST_KEY,
  USERS_PREFIX,
  endOfPrefix,
  identityKey,
  loginId,
  loginOf,
  revocationKey,
  rosterKey,
  tokenKey,
  userKey,
} from './authority/store-keys.ts';
export {
  Revocations,
  decodeIdentity,
  decodeRevocation,
  decodeToken,
  decodeTrust,
  encodeRecord,
  unchanged,
} from './authority/records.ts';
export type { Plan, PlanStep, Read } from './authority/records.ts';
export { decideRenewal, renewalPlan, revokePlan } from './authority/renew.ts';
export {
  activeRoot,
  behind,
  firstTrust,
  needsNewRoot,
  stepBack,
  stepForward,
  trustPem,
  trustedRoots,
} from './authority/rotation.ts';
export type { Behind, Follower, NewRoot } from './authority/rotation.ts';
export type {
  IdentityRecord,
  JoinRole,
  RevocationRecord,
  TokenRecord,
  TrustRecord,
  TrustRoot,
} from './authority/types.ts';
export { derivedKey, derivedSecret } from './certificates/derived-key.ts';
export { isFormat1Certificate, trustedIntermediate } from './certificates/format-1.ts';
export { describeIdentity, identityUri, isUserName, parseIdentity } from './certificates/identity.ts';
export type { Identity } from './certificates/identity.ts';
export { CertificateIssuer } from './certificates/issuer.ts';
export type { IssuedCertificate, SignedCertificate } from './certificates/issuer.ts';
export {
  RequestError,
  keyFingerprint,
  makePrivateKey,
  requestFor,
  requestedKeyFingerprint,
} from './certificates/keys.ts';
export { derOfPem, pemOfDer } from './certificates/pem.ts';
export { makeRoot } from './certificates/root.ts';
export type { RootKey } from './certificates/root.ts';
export { urisOf } from './certificates/uris.ts';
export { BACKDATE_MS, readOwnUris } from './certificates/verified-certificate.ts';
export { CredentialError, isCredentialProblem, openCredentials } from './credentials/credentials.ts';
export { openFileCredentials } from './credentials/file-credentials.ts';
export type { ServiceCredentials } from './credentials/file-credentials.ts';
export {
  forgetIdentity,
  hasIdentity,
  installIssued,
  readIdentityFacts,
  readIdentityFolder,
} from './credentials/identity-directory.ts';
export type { EnrolmentAddress, StoredIdentity } from './credentials/identity-directory.ts';
export { IdentityKeeper } from './credentials/auto-renewing-identity.ts';
export {
  KeyFileError,
  makePrivateDirectory,
  readSecret,
  syncDirectory,
  writeCertificateFile,
  writeKeyFile,
} from './credentials/key-file.ts';
export { Secret } from './credentials/secret.ts';
export type { TlsFiles, TlsMaterial } from './credentials/tls-material.ts';
export { fileTlsSource, memoryTlsSource } from './credentials/tls-source.ts';
export type { FileTlsSource, TlsSource } from './credentials/tls-source.ts';
export { expandHome } from './files/home.ts';
export { TextFileError, readTextFile } from './files/read-text.ts';
export { EnrolmentError } from './joining/enrolment-error.ts';
export type { WaysIn } from './joining/enrolment-exchange.ts';
export { RENEW_PATH, joinByToken, renewIdentity } from './joining/enrolment.ts';
export type { JoinAs } from './joining/enrolment.ts';
export {
  joinLineText,
  joinTokenHash,
  makeJoinToken,
  parseJoinLine,
  parseJoinToken,
  pinOf,
} from './joining/join-token.ts';
export type { JoinLine, JoinToken } from './joining/join-token.ts';
export { signRequest, verifySignedRequest } from './joining/signed-request.ts';
export type { ShownCertificate, SignedRequest } from './joining/signed-request.ts';
export { SSH_PATH, SshNodeAuthority, askForSshCertificate, sshGatewayKey } from './ssh/authority.ts';
export type { SshLogin } from './ssh/authority.ts';
export { signHostKey, verifyHostKey } from './ssh/host-key.ts';
export { sshKeyLine, sshString } from './ssh/wire.ts';

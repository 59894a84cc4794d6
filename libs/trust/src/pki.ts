/**
 * Xylem's public key infrastructure.
 *
 * `certificates/` issues and verifies X.509 certificates with SPIFFE identities. `authority/` holds the CA's stored
 * records and its I/O-free decisions on joining, renewal, revocation and root rotation. `joining/` is the enrolment
 * client. `credentials/` stores, reloads and renews a process's own identity. `ssh/` issues SSH certificates and
 * attests host keys.
 */

export { decideJoin, resolveJoinIdentity, planJoin } from './authority/join.ts';
export type {
  CertificateGrant,
  IssuanceDetails,
  TokenJoinRequest,
  EnrolmentRejection,
  EnrolmentRejectionCode,
} from './authority/join.ts';
export {
  AUTHORITY_PREFIX,
  AUTHORITY_PREFIX_END,
  IDENTITIES_PREFIX,
  LOGINS_PREFIX,
  WEB_CERTIFICATE_PREFIX,
  POLICY_KEY,
  REVOCATIONS_PREFIX,
  INVENTORY_PREFIX,
  TOKENS_PREFIX,
  TRUST_KEY,
  USERS_PREFIX,
  endOfPrefix,
  identityKey,
  loginId,
  loginRevocationName,
  revocationKey,
  inventoryKey,
  tokenKey,
  userKey,
} from './authority/store-keys.ts';
export {
  RevocationSet,
  decodeIdentity,
  decodeRevocation,
  decodeToken,
  decodeTrust,
  encodeRecord,
  compareUnchanged,
} from './authority/records.ts';
export type { TransactionPlan, TransactionStep, VersionedRecord } from './authority/records.ts';
export {
  WORKLOAD_KEY_PREFIX,
  createUnknownIdentity,
  decideRenewal,
  planRenewal,
  planRevocation,
} from './authority/renew.ts';
export { MAX_CREDENTIAL_LIFETIME_MS, getLatestExpiry, putRevocation } from './authority/retention.ts';
export {
  activeRoot,
  findRotationBlockers,
  createInitialTrust,
  needsNewRoot,
  rollBackRotation,
  advanceRotation,
  trustPem,
  trustedRoots,
} from './authority/rotation.ts';
export type { RotationBlockers, CertificateHolder, NewRoot } from './authority/rotation.ts';
export type {
  IdentityRecord,
  JoinRole,
  RevocationRecord,
  TokenRecord,
  TrustRecord,
  TrustRoot,
} from './authority/types.ts';
export { createLoopbackCertificate } from './certificates/loopback.ts';
export { deriveP256Key, deriveSecret } from './certificates/derived-key.ts';
export { isFormat1Certificate, findTrustedIntermediate } from './certificates/format-1.ts';
export { describeIdentity, identityUri, isUserName, parseIdentity } from './certificates/identity.ts';
export type { Identity } from './certificates/identity.ts';
export { CertificateIssuer } from './certificates/issuer.ts';
export type { IssuedCertificate, SignedCertificate } from './certificates/issuer.ts';
export { CsrError, keyFingerprint, generatePrivateKey, createCsr, csrKeyFingerprint } from './certificates/keys.ts';
export { pemToDer, derToPem } from './certificates/pem.ts';
export { createRootCa } from './certificates/root.ts';
export type { RootKey } from './certificates/root.ts';
export { readUriSans } from './certificates/uris.ts';
export { BACKDATE_MS, readUriSansFromPem, verifyCertificate } from './certificates/verified-certificate.ts';
export { CredentialError, isCredentialProblem, openCredentials } from './credentials/credentials.ts';
export { deviceFilePath, isClonedDevice, readDeviceFile } from './credentials/device-file.ts';
export { openFileCredentials } from './credentials/file-credentials.ts';
export type { ServiceCredentials } from './credentials/file-credentials.ts';
export {
  deleteIdentity,
  hasIdentity,
  installIssuedCertificate,
  readIdentityMetadata,
  readIdentityDirectory,
} from './credentials/identity-directory.ts';
export type { EnrolmentAddress, StoredIdentity } from './credentials/identity-directory.ts';
export { AutoRenewingIdentity } from './credentials/auto-renewing-identity.ts';
export {
  KeyFileError,
  makePrivateDirectory,
  readKeyFile,
  readSecret,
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
export type { LoginMethods } from './joining/enrolment-exchange.ts';
export { RENEW_PATH, joinByToken, renewIdentity } from './joining/enrolment.ts';
export type { JoinIdentity } from './joining/enrolment.ts';
export {
  FLEET_JOIN_PATH,
  MAX_HARDWARE_IDS,
  generateFleetSecret,
  isFleetSecret,
  joinFleet,
  readHardwareHashes,
} from './joining/fleet-join.ts';
export {
  formatFullJoinToken,
  joinTokenHash,
  generateJoinToken,
  parseFullJoinToken,
  parseJoinToken,
  computeRootPin,
} from './joining/join-token.ts';
export type { FullJoinToken, JoinToken } from './joining/join-token.ts';
export { signRequest, verifySignedRequest } from './joining/signed-request.ts';
export type { PresentedCertificate, SignedRequest } from './joining/signed-request.ts';
export { SSH_PATH, SshNodeAuthority, portBoundSchema, requestSshCertificate, sshGatewayKey } from './ssh/authority.ts';
export type { SshCertificateResponse } from './ssh/authority.ts';
export { verifySshCertificate } from './ssh/certificate.ts';
export { signHostKey, verifyHostKey } from './ssh/host-key.ts';
export {
  parseHostBoundLogin,
  requestSshSignature,
  SSH_SIGN_PATH,
  SshLoginSigner,
  sshSignRequestSchema,
} from './ssh/login-signer.ts';
export { sshKeyLine, sshString } from './ssh/wire.ts';
export { syncDirectory } from '@xylem/platform';

/**
 * Xylem's public key infrastructure.
 *
 * `certificates/` issues and verifies X.509 certificates with SPIFFE identities. `authority/` holds the CA's stored
 * records and its I/O-free decisions on joining, renewal, revocation and root rotation. `credentials/` stores and
 * reloads a process's own identity. `ssh/` issues SSH certificates and attests host keys.
 */

export { decideJoin, resolveJoinIdentity, planJoin } from './authority/join.ts';
export type {
  CertificateGrant,
  IssuanceDetails,
  TokenJoinRequest,
  EnrolmentRejection,
  EnrolmentRejectionCode,
} from './authority/join.ts';
export { getLineage, interruptLineage, startLineage, toCertificateTime } from './authority/lineage.ts';
export {
  RevocationSet,
  decodeIdentity,
  decodeRevocation,
  decodeToken,
  findBoundSite,
  decodeTrust,
  encodeRecord,
  compareUnchanged,
  decodeLineage,
} from './authority/records.ts';
export type { TransactionPlan, TransactionStep, VersionedRecord } from './authority/records.ts';
export {
  WORKLOAD_KEY_PREFIX,
  createUnknownIdentity,
  decideRenewal,
  formatTokenCommand,
  planRenewal,
  planRevocation,
  getRevocationCutoff,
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
export type { CertificateHolder, NewRoot } from './authority/rotation.ts';
export { MAX_CA_HANDOVERS, followHandovers, signHandover } from './certificates/handover.ts';
export type { CaHandoverChain } from './certificates/handover.ts';
export {
  AUTHORITY_PREFIX,
  AUTHORITY_PREFIX_END,
  HTTP2_KEY,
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
  delegationRevocationName,
  loginRevocationName,
  MAX_LOGIN_NAME,
  REVOCATION_FLOOR,
  revocationKey,
  inventoryKey,
  tokenKey,
  userKey,
} from './authority/store-keys.ts';
export type {
  IdentityRecord,
  JoinRole,
  RevocationRecord,
  TokenRecord,
  TrustRecord,
  TrustRoot,
  Lineage,
} from './authority/types.ts';
export { deriveP256Key, deriveSecret } from './certificates/derived-key.ts';
export { isFormat1Certificate, findTrustedIntermediate } from './migration/format-1.ts';
export {
  describeIdentity,
  formatActor,
  isLogin,
  identityUri,
  isUserName,
  parseIdentity,
} from './certificates/identity.ts';
export type { Identity, LoginIdentity } from './certificates/identity.ts';
export { CertificateIssuer } from './certificates/issuer.ts';
export type { IssuedCertificate, SignedCertificate } from './certificates/issuer.ts';
export {
  CsrError,
  keyFingerprint,
  generatePrivateKey,
  announcesHandovers,
  createCsr,
  derivePublicKey,
  certificateFingerprint,
} from './certificates/keys.ts';
export { csrKeyFingerprint } from './certificates/csr-fingerprint.ts';
export type { KeyWithCsr } from './certificates/keys.ts';
export { coversHost, readDnsNames } from './certificates/dns-names.ts';
export { createLoopbackCertificate } from './certificates/loopback.ts';
export { createSelfSignedWebCertificate } from './certificates/self-signed-web.ts';
export { pemToDer, derToPem } from './certificates/pem.ts';
export {
  AFTER_ROOT_EXPIRY,
  EXPIRED_ROOT_REMEDY,
  REPLACE_ROOT_FILE,
  describeExpiredRoot,
  findExpiredRoot,
} from './certificates/expired-root.ts';
export { createRootCa } from './certificates/root.ts';
export type { RootKey } from './certificates/root.ts';
export { readUriSans } from './certificates/uris.ts';
export {
  BACKDATE_MS,
  readUriSansFromPem,
  verifyCertificate,
  readVerifiedCertificate,
} from './certificates/verified-certificate.ts';
export {
  DISTRUSTED_BEFORE_MS,
  DISTRUSTED_CODE,
  KnownRoots,
  formatDistrustMessage,
  isRootRevocationName,
  listRootNames,
  rootRevocationName,
} from './certificates/known-roots.ts';
export type { CaSigner } from './certificates/x509.ts';
export { CookieCipher } from './credentials/cookie-cipher.ts';
export { deviceFilePath, isClonedDevice, readDeviceFile, writeDeviceFile } from './credentials/device-file.ts';
export {
  deleteIdentity,
  hasIdentity,
  installIssuedCertificate,
  readIdentityMetadata,
  readIdentityDirectory,
  findIdentity,
  installIdentity,
  installRenewal,
  beginRenewal,
  getOrCreateNextKey,
  prepareIdentityDirectory,
  deleteInactiveKeys,
  repairIdentityDirectory,
} from './credentials/identity-directory.ts';
export type { EnrolmentAddress, StoredIdentity, IdentityMetadata } from './credentials/identity-directory.ts';
export {
  formatFullJoinToken,
  joinTokenHash,
  generateJoinToken,
  parseFullJoinToken,
  UNFINISHED_JOIN_FILE,
  parseJoinToken,
  computeRootPin,
  formatJoinToken,
} from './credentials/join-token.ts';
export type { FullJoinToken, JoinToken } from './credentials/join-token.ts';
export {
  KeyFileError,
  describeFileError,
  makePrivateDirectory,
  readKeyFile,
  readSecret,
  createKeyFile,
  writeCacheFile,
  writeCertificateFile,
  writeKeyFile,
} from './credentials/key-file.ts';
export { Secret } from './credentials/secret.ts';
export { signRequest, verifySignedRequest } from './credentials/signed-request.ts';
export type { PresentedCertificate, SignedRequest } from './credentials/signed-request.ts';
export type { TlsFiles, TlsMaterial } from './credentials/tls-material.ts';
export { fileTlsSource, memoryTlsSource } from './credentials/tls-source.ts';
export type { FileTlsSource, TlsSource } from './credentials/tls-source.ts';
export {
  readAccountStates,
  signAccountStates,
  signedAccountStatesSchema,
  verifyAccountStates,
} from './ssh/account-states.ts';
export type { AccountState, SignedAccountStates } from './ssh/account-states.ts';
export { abbreviateUserId, RECORDING_TICKETS, SshNodeAuthority, sshGatewayKey } from './ssh/authority.ts';
export { isCertificateForKey, isRecordingTicket, listSshAuthorities, verifySshCertificate } from './ssh/certificate.ts';
export { signHostKey, verifyHostKey } from './ssh/host-key.ts';
export { parseHostBoundLogin, SshLoginSigner } from './ssh/login-signer.ts';
export { SshFieldReader, sshKeyLine, sshPublicKey, sshString, sshUint32 } from './ssh/wire.ts';
export { delegationSchema, encodeDelegation } from './certificates/delegation.ts';
export { planNewDeployment } from './authority/new-deployment.ts';

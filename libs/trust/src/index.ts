export { openAudit } from './audit/log.ts';
export { mergeAnswers, searchAudit } from './audit/search.ts';
export { verifyAudit } from './audit/verify.ts';
export type { AuditReport } from './audit/verify.ts';
export { AuditError } from './audit/types.ts';
export type { AuditEntry, AuditLog } from './audit/types.ts';
export { decideJoin, identityToJoin, joinPlan } from './authority/join.ts';
export type { Grant, IssuedFacts, JoinAsk, Refusal, RefusalCode } from './authority/join.ts';
export {
  AUTHORITY_PREFIX,
  AUTHORITY_PREFIX_END,
  endOfPrefix,
  IDENTITIES_PREFIX,
  identityKey,
  loginId,
  loginOf,
  LOGINS_PREFIX,
  PAGE_CERTIFICATE_PREFIX,
  POLICY_KEY,
  revocationKey,
  REVOCATIONS_PREFIX,
  ROSTER_PREFIX,
  rosterKey,
  tokenKey,
  TOKENS_PREFIX,
  TRUST_KEY,
  userKey,
  USERS_PREFIX,
} from './authority/keys.ts';
export {
  decodeIdentity,
  decodeRevocation,
  decodeToken,
  decodeTrust,
  encodeRecord,
  Revocations,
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
  trustedRoots,
  trustPem,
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
  keyFingerprint,
  makePrivateKey,
  requestedKeyFingerprint,
  RequestError,
  requestFor,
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
} from './credentials/identity-folder.ts';
export type { EnrolmentAddress, StoredIdentity } from './credentials/identity-folder.ts';
export { IdentityKeeper } from './credentials/identity-keeper.ts';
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
export { readTextFile, TextFileError } from './files/read-text.ts';
export { EnrolmentError } from './joining/enrolment-error.ts';
export type { WaysIn } from './joining/enrolment-exchange.ts';
export { joinByToken, RENEW_PATH, renewIdentity } from './joining/enrolment.ts';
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
export { canonicalPolicy } from './policy-file/canonical.ts';
export { parseHostName, placeText } from './policy-file/grammar.ts';
export { problemText, readCanonicalPolicy, readNewPolicy, readPolicy } from './policy-file/read-policy.ts';
export { POLICY_LIMITS } from './policy-file/schema.ts';
export { mentionsOfUsers } from './policy-file/warnings.ts';
export type { KnownNames } from './policy-file/warnings.ts';
export { decide, decideSomePort, isAt, loginsFor, mayPublish, placesFor } from './policy/decide.ts';
export { isAdmin } from './policy/principals.ts';
export { denialText, isOpenWay } from './policy/reason.ts';
export { sliceFor, withMembers } from './policy/rule-index.ts';
export type { Decision, DialQuestion, Place, Policy, Rule, Subject, TargetPattern } from './policy/types.ts';
export { askForSshCertificate, SSH_PATH, sshGatewayKey, SshNodeAuthority } from './ssh/authority.ts';
export type { SshLogin } from './ssh/authority.ts';
export { signHostKey, verifyHostKey } from './ssh/host-key.ts';
export { sshKeyLine, sshString } from './ssh/wire.ts';
export { membershipDigest } from './statements/digest.ts';
export {
  askForDial,
  isSignedDial,
  isUnsigned,
  signDial,
  SIGNED_DIAL_MS,
  unsignedDial,
} from './statements/signed-dial.ts';
export type { WantedDial } from './statements/signed-dial.ts';
export { registryKeyOf } from './statements/registry-key.ts';
export type { StatementKey } from './statements/registry-key.ts';
export { StatementError, StatementSigner } from './statements/signer.ts';
export { CLOCK_TOLERANCE_MS, MAX_POLICY_LIFETIME_MS, MAX_SESSION_LIFETIME_MS } from './statements/types.ts';
export type { AccessToken, LeafPolicy, Session, VerifiedStatement } from './statements/types.ts';
export { VerifiedCertificates } from './statements/verified-certificates.ts';
export { StatementVerifier } from './statements/verifier.ts';
export type { VerifierOptions } from './statements/verifier.ts';
export {
  ACCESS_TOKEN_FILE,
  isUserPin,
  logIn,
  LOGIN_PATH,
  loginNonce,
  LOGINS_PATH,
  logOut,
  LOGOUT_PATH,
  PASSKEY_PATH,
  PASSKEYS_PATH,
  shownRoot,
  trustByPin,
  userPinOf,
  waysToLogIn,
} from './users/login.ts';
export type { LoginProof, StoredLogin } from './users/login.ts';
export { APPROVE_PASSKEY_PATH, approvePasskey } from './users/passkeys.ts';
export { askToPublish, PUBLISH_PATH, publishedLogin, publishWish } from './users/publish.ts';
export type { PublishAnswer, PublishWish } from './users/publish.ts';
export { Seal } from './users/seal.ts';
export { SignOn } from './users/sign-on.ts';

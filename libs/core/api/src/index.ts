/**
 * The registry's JSON API as its clients see it: paths, schemas and calls. `joining/` enrols a machine, `renewal/` keeps
 * its certificate current, and `users/` covers login, accounts, access requests and publishing.
 */

export { EnrolmentError } from './joining/enrolment-error.ts';
export type { LoginMethods } from './joining/enrolment-exchange.ts';
export { CA_HANDOVERS_PATH, connectVerified } from './joining/enrolment-connection.ts';
export { JOIN_PATH, RENEW_PATH, formatNewestKeyReason, joinByToken, renewIdentity } from './joining/enrolment.ts';
export type { JoinIdentity } from './joining/enrolment.ts';
export {
  FLEET_JOIN_PATH,
  MAX_HARDWARE_IDS,
  generateFleetSecret,
  isFleetSecret,
  joinFleet,
  readHardwareHashes,
} from './joining/fleet-join.ts';
export { AutoRenewingIdentity } from './renewal/auto-renewing-identity.ts';
export { CredentialError, isCredentialProblem, openCredentials } from './renewal/credentials.ts';
export { openFileCredentials } from './renewal/file-credentials.ts';
export type { ServiceCredentials } from './renewal/file-credentials.ts';
export { ACCESS_WARNING_MS, findFirstEnd, formatAccessNotice, watchAccessEnd } from './users/access-end.ts';
export type { AccessEnd, AccessNotice } from './users/access-end.ts';
export {
  ACCESS_REQUESTS_PATH,
  MAX_REQUEST_TARGETS,
  accessCommandSchema,
  sendAccessCommand,
} from './users/access-requests.ts';
export type {
  AccessCommand,
  AccessRequestList,
  AccessRequestView,
  AccessSummary,
  RequestableNode,
  RequestableRuleView,
  RequestCoverage,
} from './users/access-requests.ts';
export {
  ACCOUNT_PATH,
  INVITATION_PATH,
  answerMfaChallenge,
  sendAccountRequest,
  startMfaChallenge,
} from './users/account.ts';
export type { AccountRequest, AccountSummary } from './users/account.ts';
export { DEVICE_POLL_PATH, DEVICE_REVIEW_PATH, DEVICE_START_PATH, deviceLoginProof } from './users/device-login.ts';
export {
  ACCESS_TOKEN_FILE,
  LOGINS_PATH,
  LOGIN_PATH,
  LOGOUT_PATH,
  PASSKEYS_PATH,
  PASSKEY_PATH,
  authenticate,
  isCaPin,
  isSuccessorRoot,
  logIn,
  logOut,
  fetchUnverifiedRoot,
  fetchPinnedRoot,
  formatCaPin,
  fetchLoginMethods,
  prepareLogout,
} from './users/login.ts';
export type { LoginProof, LoginSigner, StoredLogin } from './users/login.ts';
export { readLoginSignature, storeLoginSignature } from './users/login-signature.ts';
export { MFA_PATH, mfaAnswerSchema, mfaChallengeSchema, readMfaProof, storeMfaProof } from './users/mfa.ts';
export type { MfaAnswer, MfaChallenge, MfaPrompt } from './users/mfa.ts';
export { APPROVE_PASSKEY_PATH, approvePasskey } from './users/passkeys.ts';
export {
  PUBLICATION_KEY_PREFIX,
  PUBLIC_KEY_NAME,
  PUBLISH_PATH,
  SHARE_LINK_PATH,
  hashPublicKey,
  generatePublicationKey,
  hashPublicationKey,
  isFromSources,
  isUnambiguousPath,
  parseSourceList,
  sendPublishRequest,
  publishRequestSchema,
  publicationLoginId,
} from './users/publish.ts';
export type { NewPublicationKey, PublishResponse, PublishRequest } from './users/publish.ts';
export { SEALING_PATH } from './users/sealing.ts';
export {
  ID_TOKEN_LOGIN_PATH,
  SIGN_ON_CALLBACK_PATH,
  SIGN_ON_FINISH_PATH,
  SIGN_ON_START_PATH,
  SIGN_ON_TIMEOUT_MS,
  SingleSignOnFlow,
  cliCallbackUrl,
  createCliCallback,
  signOnFinishSchema,
  signOnSecrets,
  signOnStartSchema,
  signOnStartedSchema,
} from './users/sign-on.ts';
export type { SignOnFinishRequest, SignOnStartRequest } from './users/sign-on.ts';
export {
  requestDefaultSshLogins,
  requestRecordedSshCertificate,
  SSH_LOGINS_PATH,
  sshLoginsRequestSchema,
  SSH_PATH,
  SSH_RECORDED_PATH,
  sshRecordedRequestSchema,
  SSH_SIGN_PATH,
  portBoundSchema,
  requestSshCertificate,
  requestSshSignature,
  sshSignRequestSchema,
} from './users/ssh.ts';
export type { SshCertificateResponse } from './users/ssh.ts';
export {
  MAX_ACCOUNTS_PER_REQUEST,
  requestAccountStates,
  SSH_ACCOUNTS_PATH,
  sshAccountsRequestSchema,
} from './users/unix-accounts.ts';
export type { SshAccountsRequest } from './users/unix-accounts.ts';
export {
  createDelegation,
  delegationRequestSchema,
  DELEGATIONS_PATH,
  MAX_DELEGATED_TARGETS,
  readDelegation,
  requestDelegations,
} from './users/delegations.ts';
export type { DelegationCreation } from './users/delegations.ts';
export { OPENID_PATHS } from './openid.ts';

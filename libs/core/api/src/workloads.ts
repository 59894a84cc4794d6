/** Login and joining for workloads, which prove their identity with an OIDC ID token or an API key. */

export {
  IdTokenError,
  MAX_WORKLOAD_TOKEN_LENGTH,
  fileIdTokenSource,
  githubIdTokenSource,
} from './workloads/id-token-source.ts';
export type { IdTokenSource } from './workloads/id-token-source.ts';
export { openWorkloadCredentials } from './workloads/workload-credentials.ts';
export { WORKLOAD_JOIN_PATH, joinByIdToken } from './workloads/workload-join.ts';
export type { WorkloadAgent } from './workloads/workload-join.ts';
export {
  API_KEY_FORMAT,
  API_KEY_LOGIN_PATH,
  WORKLOAD_LOGIN_PATH,
  apiKeyLoginProof,
  idTokenLoginProof,
} from './workloads/workload-login.ts';

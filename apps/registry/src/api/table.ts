import { GET_ACCESS_REPORT } from '../access-report/operations.ts';
import { ACCESS_REQUEST_OPERATIONS } from '../access-requests/operations.ts';
import { BACKUP } from '../backup/operations.ts';
import { CA_OPERATIONS } from '../ca/operations.ts';
import { FEATURE_OPERATIONS } from '../features.ts';
import { JOIN_FLEET } from '../fleet/join-operations.ts';
import { FLEET_OPERATIONS } from '../fleet/operations.ts';
import { SIGN_UPGRADE_ORDER } from '../fleet/upgrade-operations.ts';
import { GRANT_OPERATIONS } from '../grants/operations.ts';
import { JOIN_OPERATIONS } from '../join/operations.ts';
import { TOKEN_OPERATIONS } from '../join/token-operations.ts';
import { LABEL_OPERATIONS } from '../labels/operations.ts';
import { DEVICE_LOGIN_OPERATIONS } from '../login/device-operations.ts';
import { LOGIN_OPERATIONS } from '../login/operations.ts';
import { ADDRESS_OPERATIONS } from '../membership/address-operations.ts';
import { ROOT_PROXY_OPERATIONS } from '../membership/operations.ts';
import { SESSION } from '../membership/session-operations.ts';
import { SITE_OPERATIONS } from '../membership/site-operations.ts';
import { PRESENT_FACTOR } from '../mfa/operations.ts';
import { NOTIFICATION_OPERATIONS } from '../notifications/operations.ts';
import { POLICY_OPERATIONS } from '../policy/operations.ts';
import { PUBLISH_OPERATIONS } from '../publish/operations.ts';
import { SCIM_OPERATIONS } from '../scim/operations.ts';
import { RESOURCE_OPERATIONS } from '../resources/operations.ts';
import { ACCOUNT_OPERATIONS } from '../users/account-operations.ts';
import { USER_OPERATIONS } from '../users/operations.ts';
import { WORKLOAD_LOGIN_OPERATIONS } from '../workloads/login-operations.ts';
import { WORKLOAD_OPERATIONS } from '../workloads/operations.ts';
import type { Operation } from './services.ts';
import { USER_ROUTES } from './user-routes.ts';

/** Every operation that a registry serves. docs/reference/permissions.md is generated from it. */
export const OPERATIONS: readonly Operation[] = [
  GET_ACCESS_REPORT,
  ...ACCESS_REQUEST_OPERATIONS,
  BACKUP,
  ...CA_OPERATIONS,
  JOIN_FLEET,
  ...FLEET_OPERATIONS,
  SIGN_UPGRADE_ORDER,
  ...GRANT_OPERATIONS,
  ...JOIN_OPERATIONS,
  ...TOKEN_OPERATIONS,
  ...LABEL_OPERATIONS,
  ...DEVICE_LOGIN_OPERATIONS,
  ...LOGIN_OPERATIONS,
  ...ADDRESS_OPERATIONS,
  ...ROOT_PROXY_OPERATIONS,
  SESSION,
  ...SITE_OPERATIONS,
  PRESENT_FACTOR,
  ...NOTIFICATION_OPERATIONS,
  ...POLICY_OPERATIONS,
  ...PUBLISH_OPERATIONS,
  ...SCIM_OPERATIONS,
  ...RESOURCE_OPERATIONS,
  ...ACCOUNT_OPERATIONS,
  ...USER_OPERATIONS,
  ...USER_ROUTES,
  ...WORKLOAD_LOGIN_OPERATIONS,
  ...WORKLOAD_OPERATIONS,
  ...FEATURE_OPERATIONS,
];

import { GET_ACCESS_REPORT } from '../access/reports/operations.ts';
import { ACCESS_REQUEST_OPERATIONS } from '../access/requests/operations.ts';
import { BACKUP } from '../backup/operations.ts';
import { CA_OPERATIONS } from '../certificates/ca/operations.ts';
import { FEATURE_OPERATIONS } from '../features.ts';
import { JOIN_FLEET } from '../machines/fleet/join-operations.ts';
import { FLEET_OPERATIONS } from '../machines/fleet/operations.ts';
import { SIGN_UPGRADE_ORDER } from '../machines/upgrade-operations.ts';
import { GRANT_OPERATIONS } from '../access/grants/operations.ts';
import { JOIN_OPERATIONS } from '../machines/joining/operations.ts';
import { TOKEN_OPERATIONS } from '../machines/joining/token-operations.ts';
import { LABEL_OPERATIONS } from '../machines/labels/operations.ts';
import { DEVICE_LOGIN_OPERATIONS } from '../accounts/login/device-operations.ts';
import { LOGIN_OPERATIONS } from '../accounts/login/operations.ts';
import { ADDRESS_OPERATIONS } from '../cluster/addresses/operations.ts';
import { ACCEPT_ROLLBACK } from '../cluster/health/rollback-operations.ts';
import { ROOT_PROXY_OPERATIONS } from '../cluster/root-proxy-operations.ts';
import { SESSION } from '../cluster/membership/session-operations.ts';
import { SITE_OPERATIONS } from '../machines/site-operations.ts';
import { PRESENT_FACTOR } from '../accounts/mfa/operations.ts';
import { NOTIFICATION_OPERATIONS } from '../cluster/notifications/operations.ts';
import { POLICY_OPERATIONS } from '../access/policy/operations.ts';
import { PUBLISH_OPERATIONS } from '../access/publications/operations.ts';
import { SHARE_OPERATIONS } from '../access/shares/operations.ts';
import { APP_OPERATIONS } from '../access/apps/operations.ts';
import { OPENID_OPERATIONS } from '../access/openid/operations.ts';
import { SCIM_OPERATIONS } from '../accounts/scim/operations.ts';
import { RESOURCE_OPERATIONS } from '../resources/operations.ts';
import { ACCOUNT_OPERATIONS } from '../accounts/users/account-operations.ts';
import { USER_OPERATIONS } from '../accounts/users/operations.ts';
import { WORKLOAD_LOGIN_OPERATIONS } from '../accounts/workloads/login-operations.ts';
import { WORKLOAD_OPERATIONS } from '../accounts/workloads/operations.ts';
import { IDENTITY_OPERATIONS } from './identity-operations.ts';
import type { Operation } from './services.ts';
import { USER_ROUTES } from './user-routes.ts';

/** Every operation that a registry serves. docs/reference/permissions.md is generated from it. */
export const OPERATIONS: readonly Operation[] = [
  GET_ACCESS_REPORT,
  ...ACCESS_REQUEST_OPERATIONS,
  BACKUP,
  ACCEPT_ROLLBACK,
  ...IDENTITY_OPERATIONS,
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
  ...SHARE_OPERATIONS,
  ...APP_OPERATIONS,
  ...OPENID_OPERATIONS,
  ...SCIM_OPERATIONS,
  ...RESOURCE_OPERATIONS,
  ...ACCOUNT_OPERATIONS,
  ...USER_OPERATIONS,
  ...USER_ROUTES,
  ...WORKLOAD_LOGIN_OPERATIONS,
  ...WORKLOAD_OPERATIONS,
  ...FEATURE_OPERATIONS,
];

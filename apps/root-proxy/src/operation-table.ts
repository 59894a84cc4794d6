import type { Operation } from '@xylem/proxy/operations/operation';
import { FEATURE_OPERATIONS } from './features.ts';
import { OPENID_OPERATIONS } from './http/openid.ts';
import { SCIM_OPERATIONS } from './http/scim.ts';
import { APP_OPERATIONS } from './http/ui/app-operations.ts';
import { CONSOLE_OPERATIONS } from './http/ui/console-operations.ts';
import { PAGE_OPERATIONS } from './http/ui/page-operations.ts';
import { SIGN_IN_OPERATIONS } from './http/ui/sign-in-operations.ts';
import { STORE_AUDIT_EVENTS } from './rpc/agent-events.ts';
import { AGENT_OPERATIONS } from './rpc/agent-operations.ts';
import { UPGRADE_OPERATIONS } from './rpc/agent-upgrades.ts';
import { DIAL } from './rpc/dial-operation.ts';
import { WATCH_MEMBERSHIP } from './rpc/membership-watch.ts';
import { FIND_PATH } from './rpc/paths.ts';
import { STATUS_OPERATIONS } from './rpc/status-operations.ts';
import { CHECK_LIVE_STATE } from './rpc/live-problems.ts';

/**
 * Every operation that a root proxy serves. docs/reference/permissions.md is generated from it. Health checks and
 * reflection are open to every client that completes the TLS handshake.
 */
export const OPERATIONS = [
  ...AGENT_OPERATIONS,
  STORE_AUDIT_EVENTS,
  DIAL,
  FIND_PATH,
  ...STATUS_OPERATIONS,
  WATCH_MEMBERSHIP,
  ...UPGRADE_OPERATIONS,
  CHECK_LIVE_STATE,
  ...PAGE_OPERATIONS,
  ...SIGN_IN_OPERATIONS,
  ...CONSOLE_OPERATIONS,
  ...APP_OPERATIONS,
  ...SCIM_OPERATIONS,
  ...OPENID_OPERATIONS,
  ...FEATURE_OPERATIONS,
] as const satisfies readonly Operation<never>[];

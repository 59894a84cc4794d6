/** The routes of device login. See "Device login" in docs/reference/protocol.md. */
import { escapeUnprintable, isUserName } from '@xylem/base';
import { DEVICE_POLL_PATH, DEVICE_REVIEW_PATH, DEVICE_START_PATH } from '@xylem/api';
import * as z from 'zod';
import { DeviceLoginService } from './device-logins.ts';
import type { DeviceLoginDeps } from './device-logins.ts';
import { RegistryRequestError } from '../errors.ts';
import { parseBody } from '../join/operations.ts';
import type { EnrolmentRoute } from '../join/operations.ts';
import { verifyAccessToken } from './operations.ts';
import type { LoginRouteDeps } from './operations.ts';
import type { RouteRequest } from '../api/request-handler.ts';

export interface DeviceLoginRouteDeps extends DeviceLoginDeps, Pick<LoginRouteDeps, 'verifier' | 'refusal'> {
  /** The `deviceLogin` configuration key. */
  readonly isEnabled: boolean;
}

const MAX_LABEL = 64;
/** Text that the device reports about itself. Escaping prevents it from reordering or hiding text on the page. */
const label = z
  .string()
  .max(256)
  .transform((text) => escapeUnprintable(text).slice(0, MAX_LABEL));
const userCode = z.string().max(64);

const startBody = z.strictObject({
  request: z.string().min(1).max(2_000),
  machine: label,
  account: label,
  system: label,
  user: z.string().refine(isUserName).optional(),
});
const pollBody = z.strictObject({ userCode, deviceCode: z.string().max(128) });
const reviewBody = z.strictObject({
  userCode,
  deny: z.literal(true).optional(),
  approve: z.strictObject({ certificate: z.string().max(4_000), accessToken: z.string().max(4_096) }).optional(),
});

const START_SHAPE = 'send {"request", "machine", "account", "system", "user" (optional)} with no other fields';
const POLL_SHAPE = 'send {"userCode", "deviceCode"} with no other fields';
const REVIEW_SHAPE = 'send {"userCode"}, optionally with "deny" or "approve": {"certificate", "accessToken"}';

export function deviceLoginRoutes(deps: DeviceLoginRouteDeps): readonly EnrolmentRoute[] {
  const devices = new DeviceLoginService(deps);
  const route = (path: string, handle: (request: RouteRequest) => Promise<object>): EnrolmentRoute => ({
    method: 'POST',
    path,
    handle: deps.isEnabled ? handle : refuseDisabled,
  });
  return [
    route(DEVICE_START_PATH, ({ body, address }) => devices.start(parseBody(startBody, body, START_SHAPE), address)),
    route(DEVICE_POLL_PATH, ({ body }) => {
      const input = parseBody(pollBody, body, POLL_SHAPE);
      return devices.poll(input.userCode, input.deviceCode);
    }),
    route(DEVICE_REVIEW_PATH, async ({ body, address }) => {
      const { approve, deny, ...input } = parseBody(reviewBody, body, REVIEW_SHAPE);
      if (deny === true) {
        await devices.deny(input.userCode, address);
        return {};
      }
      if (approve === undefined) return devices.describe(input.userCode, address);
      const token = { ...(await verifyAccessToken(deps, approve.accessToken)), text: approve.accessToken };
      await devices.approve(input.userCode, approve.certificate, token, address);
      return { user: token.content.user };
    }),
  ];
}

function refuseDisabled(): Promise<never> {
  const message = 'login with a code is turned off for this root cluster';
  return Promise.reject(new RegistryRequestError('device-login-off', message, 'use --user NAME or --oidc'));
}

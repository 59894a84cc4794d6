import { DEVICE_POLL_PATH, DEVICE_REVIEW_PATH, DEVICE_START_PATH } from '@xylem/api';
import { escapeUnprintable, isUserName } from '@xylem/base';
import { RegistryRequestError } from '@xylem/operations/errors';
import { enrolmentOperation } from '@xylem/operations/operation';
import type { Operation } from '@xylem/operations/operation';
import { authenticateToken } from '@xylem/operations/proofs';
import type { ProofServices } from '@xylem/operations/proofs';
import * as z from 'zod';
import type { AccountServices } from '../services.ts';
import type { DeviceLoginService } from './device-logins.ts';

type Services = ProofServices & Pick<AccountServices, 'deviceLogins' | 'settings'>;

const MAX_LABEL = 64;
/**
 * Text that the device reports about itself. It is escaped so that it cannot reorder or hide other text in the web UI.
 */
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

/** See "Device login" in docs/reference/protocol.md. */
export const DEVICE_LOGIN_OPERATIONS: readonly Operation<Services>[] = [
  enrolmentOperation(
    { path: DEVICE_START_PATH, body: startBody },
    {
      caller: 'anyone',
      viaRootProxy: 'never',
      handle: (body, context) => requireEnabled(context).start(body, context.address),
    },
  ),
  enrolmentOperation(
    { path: DEVICE_POLL_PATH, body: pollBody },
    {
      caller: 'anyone',
      viaRootProxy: 'never',
      handle: (body, context) => requireEnabled(context).poll(body.userCode, body.deviceCode),
    },
  ),
  enrolmentOperation(
    { path: DEVICE_REVIEW_PATH, body: reviewBody },
    {
      caller: 'anyone',
      viaRootProxy: 'any-login',
      handle: async ({ approve, deny, userCode: code }, context) => {
        const [devices, { address }] = [requireEnabled(context), context];
        if (deny === true) return devices.deny(code, address).then(() => ({}));
        if (approve === undefined) return devices.describe(code, address);
        const { user, token } = await authenticateToken(approve, context);
        await devices.approve(code, approve.certificate, token, address);
        return { user };
      },
    },
  ),
];

function requireEnabled({ settings, deviceLogins }: Services): DeviceLoginService {
  if (settings.deviceLogin !== false) return deviceLogins;
  const message = 'login with a code is turned off for this root cluster';
  throw new RegistryRequestError('device-login-off', message, 'use --user NAME or --oidc');
}

import { isName } from '@xylem/base';
import { FLEET_JOIN_PATH, MAX_HARDWARE_IDS, isFleetSecret } from '@xylem/api';
import * as z from 'zod';
import type { FleetJoinService } from './joins.ts';
import { RegistryRequestError } from '../errors.ts';
import { buildEnrolmentResponse, parseBody } from '../join/operations.ts';
import type { EnrolmentRoute } from '../join/operations.ts';

const name = z.string().refine(isName);
const fleetJoinBody = z.strictObject({
  secret: z.string().refine(isFleetSecret),
  role: z.literal('agent'),
  leaf: name.optional(),
  name,
  hardware: z
    .array(z.string().regex(/^[\w-]{22}$/))
    .max(MAX_HARDWARE_IDS)
    .optional(),
  request: z.string().min(1).max(6_000),
});
const SHAPE = 'send {"secret", "role": "agent", "name", "request"}, optionally with "leaf" and "hardware"';
const POLL_AFTER_S = 2;

/** Returns the route at which devices redeem fleet tokens. See "Enrolment" in docs/reference/protocol.md. */
export function fleetJoinRoute(joins: FleetJoinService, domain: string): EnrolmentRoute {
  return {
    method: 'POST',
    path: FLEET_JOIN_PATH,
    handle: async ({ body, address, origin = { client: address, peer: address } }) => {
      const result = await joins.join(parseBody(fleetJoinBody, body, SHAPE), origin);
      const { id, leaf, isReflashed, ephemeralMs } = result.device;
      if (result.kind === 'joined')
        return { ...buildEnrolmentResponse(result.enrolment, domain), isEphemeral: ephemeralMs > 0 };
      const why = isReflashed ? `, because its hardware has already joined site ${leaf}` : '';
      const remedy = `an administrator can run: xylem machines approve ${id}${isReflashed ? ' --replace' : ''}`;
      throw new RegistryRequestError('approval-pending', `device ${id} is waiting for approval${why}`, remedy, {
        retryAfter: POLL_AFTER_S,
      });
    },
  };
}

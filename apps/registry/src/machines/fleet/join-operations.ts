import { FLEET_JOIN_PATH, MAX_HARDWARE_IDS, isFleetSecret } from '@xylem/api';
import { RegistryRequestError } from '@xylem/operations/errors';
import { enrolmentOperation } from '@xylem/operations/operation';
import type { EnrolmentCall, Operation } from '@xylem/operations/operation';
import { nameField } from '@xylem/operations/request-body';
import * as z from 'zod';
import type { MachineServices } from '../services.ts';
import { buildEnrolmentResponse } from '../../certificates/identities/enrolment-response.ts';

type Services = Pick<MachineServices, 'domain' | 'fleet'>;

export const fleetJoinBody = z.strictObject({
  secret: z.string().refine(isFleetSecret),
  role: z.literal('agent'),
  leaf: nameField.optional(),
  name: nameField,
  hardware: z
    .array(z.string().regex(/^[\w-]{22}$/))
    .max(MAX_HARDWARE_IDS)
    .optional(),
  request: z.string().min(1).max(6_000),
});
const POLL_AFTER_S = 2;

export const JOIN_FLEET: Operation<Services> = enrolmentOperation(
  { path: FLEET_JOIN_PATH, body: fleetJoinBody },
  { caller: 'anyone', viaRootProxy: 'never', handle: joinFleet },
);

export async function joinFleet(
  body: z.output<typeof fleetJoinBody>,
  { fleet, domain, address, origin = { client: address, peer: address } }: EnrolmentCall & Services,
): Promise<object> {
  const result = await fleet.joins.join(body, origin);
  const { id, leaf, isReflashed, ephemeralMs } = result.device;
  if (result.kind === 'joined')
    return { ...buildEnrolmentResponse(result.enrolment, domain), isEphemeral: ephemeralMs > 0 };
  const why = isReflashed ? `, because its hardware has already joined site ${leaf}` : '';
  const remedy = `an administrator can run: xylem machines approve ${id}${isReflashed ? ' --replace' : ''}`;
  throw new RegistryRequestError('approval-pending', `device ${id} is waiting for approval${why}`, remedy, {
    retryAfter: POLL_AFTER_S,
  });
}

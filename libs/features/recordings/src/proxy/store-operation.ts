import { status } from '@grpc/grpc-js';
import { errorMessage, isUserName, parseTarget } from '@xylem/base';
import { StatusError } from '@xylem/grpc';
import { isWellFormedSegment, RECORDING_ID, signerOfId, timeOfId } from '../index.ts';
import { TunnelService } from '@xylem/wire';
import type { tunnel } from '@xylem/wire';
import type { RecordingIntake } from './storage/intake.ts';
import { operation } from '@xylem/proxy/operations/operation';
import type { Operation } from '@xylem/proxy/operations/operation';

/**
 * Limit on how far in the future an ID's time may be. Listings are sorted by ID, so a future ID would stay at the top.
 */
const MAX_AHEAD_MS = 86_400_000;
const MAX_LOGIN_CHARACTERS = 256;

/** Stores segments of a recording of the agent's own site. */
export const STORE_RECORDING: Operation<{ readonly recordings: { readonly intake: RecordingIntake } }> = operation(
  TunnelService.storeRecording,
  {
    caller: 'agent',
    handle: async (request, { recordings: { intake }, caller: { leaf, agent } }) => {
      const problem = findProblem(request, leaf);
      if (problem !== undefined) throw new StatusError(status.INVALID_ARGUMENT, problem);
      const { id, user, login, address, firstSequence, segments, isLast, isPipelined = false } = request;
      const header = { id, user, login, address, startedAtMs: Number(request.startedAtMs) };
      const [source, batch] = [`${leaf}/${agent}`, { header, firstSequence, segments, isLast }];
      const storing = isPipelined ? intake.appendInOrder(source, batch) : intake.append(source, batch).then(() => true);
      const isStored = await storing.catch((error: unknown) => {
        throw new StatusError(status.FAILED_PRECONDITION, errorMessage(error));
      });
      if (!isStored) throw new StatusError(status.ABORTED, 'the preceding segments have not arrived; send them first');
      return { acceptsPipelining: true };
    },
  },
);

function findProblem(request: tunnel.StoreRecordingRequest, leaf: string): string | undefined {
  const { id, user, login, address, firstSequence, segments } = request;
  const parsed = parseTarget(address, 'required');
  if (!parsed.ok || parsed.target.leaf !== leaf) return `the recording's address is not a node at site ${leaf}`;
  // An agent must not add parts to a recording that a root proxy made.
  const isOwnId = RECORDING_ID.test(id) && signerOfId(id) === 'agent' && timeOfId(id) < Date.now() + MAX_AHEAD_MS;
  if (!isOwnId || !isUserName(user) || login.length > MAX_LOGIN_CHARACTERS)
    return 'the recording has an invalid ID, user or account';
  const isValid =
    segments.length > 0 && segments.every((one, index) => isWellFormedSegment(one, firstSequence + index));
  return isValid ? undefined : 'a segment of the recording is malformed';
}

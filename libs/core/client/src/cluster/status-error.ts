import { OUTDATED_SERVER_REMEDY, escapeUnprintable } from '@xylem/base';
import { StatusError } from '@xylem/grpc';
import { CommandError, STATUS } from '../terminal/exit.ts';

/** Exit status for each gRPC status code. Other codes map to `failed`. */
const STATUS_OF_CODE: ReadonlyMap<number, number> = new Map([
  [3, STATUS.usage], // INVALID_ARGUMENT
  [4, STATUS.temporary], // DEADLINE_EXCEEDED
  [5, STATUS.noHost], // NOT_FOUND
  [7, STATUS.denied], // PERMISSION_DENIED
  [8, STATUS.temporary], // RESOURCE_EXHAUSTED
  [13, STATUS.internal], // INTERNAL
  [14, STATUS.unavailable], // UNAVAILABLE
  [16, STATUS.denied], // UNAUTHENTICATED
]);
/**
 * Codes whose detail is written for the user. Other errors are prefixed with the name of the server that returned them.
 */
const PLAIN = new Set([3, 5, 6, 9, 10]);

/** The gRPC status code that usually means the server is a different service or an older version. */
const UNIMPLEMENTED = 12;
const DEADLINE_EXCEEDED = 4;

/** Converts a gRPC error to a CommandError with the server's message and a matching exit status. */
export function fromGrpcError(who: string, error: StatusError, remedy = ''): CommandError {
  const { code } = error;
  if (error.reason === 'outcome-unknown')
    return new CommandError(STATUS.temporary, `${who}: ${escapeUnprintable(error.detail)}`, { cause: error });
  if (code === UNIMPLEMENTED && remedy !== '') {
    return new CommandError(STATUS.failed, `${who} does not support this request; ${remedy}`, { cause: error });
  }
  // A lost connection has one of several codes.
  const isLost = error.isUnanswered && code !== DEADLINE_EXCEEDED;
  const status = isLost ? STATUS.unavailable : (STATUS_OF_CODE.get(code) ?? STATUS.failed);
  const answer = status === STATUS.denied ? `denied the request: ${error.detail}` : `returned ${error.message}`;
  const message = PLAIN.has(code) ? escapeUnprintable(error.detail) : `${who} ${escapeUnprintable(answer)}`;
  return new CommandError(status, remedy === '' ? message : `${message}; ${remedy}`, { cause: error });
}

/** Returns the error for a response that shows that the server is below the support window. */
export function outdatedServerError(consequence: string): CommandError {
  return new CommandError(STATUS.protocol, `${consequence}; ${OUTDATED_SERVER_REMEDY}`);
}

/** Reports whether a call failed because the server lacks the method, as a registry with an external CA may. */
export function isUnimplemented(error: unknown): boolean {
  return error instanceof StatusError && error.code === UNIMPLEMENTED;
}

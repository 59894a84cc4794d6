/** Decides which errors a client may see. */
import { status as Status } from '@grpc/grpc-js';
import { AuditError } from '@xylem/audit';
import { UNANSWERED } from '@xylem/base';
import { StatusError } from '@xylem/grpc';
import { RegistryRequestError } from '@xylem/operations/errors';
import { LabelError } from '@xylem/policy/labels';
import { RecordError, StoreDownError, UnknownCommitError, isStoreUnwritable } from './store/registry-store.ts';
import { currentRequest } from './store/request-progress.ts';

const DOCTOR_REMEDY = 'ask an administrator to run xylem doctor, and try again';

/** Returns the error to send to an HTTP client, who may be anonymous, or undefined for an internal error. */
export function toRequestError(error: unknown): RegistryRequestError | undefined {
  if (error instanceof RegistryRequestError) return error;
  if (error instanceof UnknownCommitError)
    return new RegistryRequestError('unavailable', 'the store is unavailable', '', { reason: UNANSWERED });
  if (isStoreUnwritable(error))
    return new RegistryRequestError(
      'unavailable',
      "the server's store or its disk is full or read-only",
      DOCTOR_REMEDY,
    );
  if (error instanceof StoreDownError)
    return new RegistryRequestError('unavailable', 'the store is unavailable', 'try again');
  if (error instanceof AuditError)
    return new RegistryRequestError('unavailable', 'the audit log is not writable', 'try again');
  return undefined;
}

/** Converts an expected error to a StatusError. Others pass through; the server logs them and hides the details. */
export function toStatusError(error: unknown): unknown {
  if (error instanceof RegistryRequestError)
    return new StatusError(error.grpcStatus, error.explanation, { cause: error, reason: error.reason });
  if (error instanceof LabelError) return new StatusError(Status.INVALID_ARGUMENT, error.explanation, { cause: error });
  if (error instanceof UnknownCommitError)
    return new StatusError(Status.UNAVAILABLE, error.message, { cause: error, reason: UNANSWERED });
  if (error instanceof StoreDownError || error instanceof AuditError)
    return new StatusError(Status.UNAVAILABLE, error.message, { cause: error });
  return error instanceof RecordError ? new StatusError(Status.INTERNAL, error.message, { cause: error }) : error;
}

/**
 * Runs a handler. An outage that follows one of its changes gets the reason `unanswered`, because the request is then
 * partly or wholly done.
 *
 * @param maxWaitMs Returns 0 once the caller has stopped waiting.
 */
export async function trackRequest<Result>(
  handle: () => Result | Promise<Result>,
  maxWaitMs?: () => number,
): Promise<Result> {
  const request = { hasChanged: false, maxWaitMs };
  try {
    return await currentRequest.run(request, handle);
  } catch (cause) {
    const known = toRequestError(cause);
    if (!request.hasChanged || known?.code !== 'unavailable') throw cause;
    throw new RegistryRequestError('unavailable', known.message, '', { cause, reason: UNANSWERED });
  }
}

/** Follows a request through its handler, so that an error after a stored change does not deny that change. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { UNANSWERED } from '@xylem/base';
import { RegistryRequestError } from '@xylem/operations/errors';
import { toRequestError } from '../error-mapping.ts';

const current = new AsyncLocalStorage<{ hasChanged: boolean; readonly maxWaitMs: (() => number) | undefined }>();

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
    return await current.run(request, handle);
  } catch (cause) {
    const known = toRequestError(cause);
    if (!request.hasChanged || known?.code !== 'unavailable') throw cause;
    throw new RegistryRequestError('unavailable', known.message, '', { cause, reason: UNANSWERED });
  }
}

export function noteChange(): void {
  const request = current.getStore();
  if (request !== undefined) request.hasChanged = true;
}

export function hasCallerLeft(): boolean {
  return current.getStore()?.maxWaitMs?.() === 0;
}

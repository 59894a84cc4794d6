/** Follows a request through its handler, so that an error after a stored change does not deny that change. */
import { AsyncLocalStorage } from 'node:async_hooks';

export const currentRequest = new AsyncLocalStorage<{
  hasChanged: boolean;
  readonly maxWaitMs: (() => number) | undefined;
}>();

export function noteChange(): void {
  const request = currentRequest.getStore();
  if (request !== undefined) request.hasChanged = true;
}

export function hasCallerLeft(): boolean {
  return currentRequest.getStore()?.maxWaitMs?.() === 0;
}

import { signal } from '@preact/signals';
import { RequestFailedError, apiRequest } from './session.ts';

const UNKNOWN_OUTCOME =
  'No answer arrived, so the outcome is unknown: the change may have been made. Reload the page to check before you repeat it.';

/** Counts the changes that this page has tried. A failed one counts too: it often means that the page is outdated. */
export const changeCount = signal(0);

/** Like a POST with `apiRequest`, for a change. If it gets no answer, it is not sent again, and the error says so. */
export async function sendChange(path: string, body?: BodyInit, until?: AbortSignal): Promise<Response> {
  try {
    return await apiRequest('POST', path, body, until, false);
  } catch (error) {
    if (!(error instanceof RequestFailedError && error.isUnanswered)) throw error;
    throw new RequestFailedError(error.status, UNKNOWN_OUTCOME, error.code, true);
  } finally {
    changeCount.value = changeCount.peek() + 1;
  }
}

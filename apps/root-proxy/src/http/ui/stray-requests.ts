/**
 * Keeps the web UI from answering in the name of an app. A sync client would store the web UI's page as a file, and take
 * its 404 for a deletion.
 */
import type { IncomingHttpHeaders } from 'node:http';
import { HttpStatusError } from '@xylem/proxy/http/http-error';
import type { StrayHost } from '../apps/apps.ts';
import { isNavigation } from '../apps/fetch-metadata.ts';

interface WebUiRequest {
  readonly method: string;
  readonly path: string;
  readonly headers: IncomingHttpHeaders;
  /** Whether the web UI has an operation for the request, other than its page. */
  readonly hasOperation: boolean;
}

/** Returns undefined if the web UI may answer. */
export function findStrayRefusal(host: StrayHost, request: WebUiRequest): HttpStatusError | undefined {
  const { method, path, hasOperation } = request;
  if (host !== 'removed' && hasOperation) return undefined;
  if (host === 'starting') return refuseStrayHost(host);
  // The front page is not among these files: a monitor of a removed app would take it for the app.
  const isOwnFile = (method === 'GET' || method === 'HEAD') && path.startsWith('/assets/');
  return isNavigation(request) || (host === 'unknown' && isOwnFile) ? undefined : refuseStrayHost(host);
}

export function refuseStrayHost(host: StrayHost): HttpStatusError {
  if (host === 'starting') return new HttpStatusError(503, 'The server is starting. Try again soon.');
  const advice = host === 'unknown' ? ' To monitor the server under this name, request /healthz.' : '';
  return new HttpStatusError(421, `There is no app with this host name.${advice}`);
}

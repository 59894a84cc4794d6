/** Requests to a root proxy that need no client, and so are the same for every release. */
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { request as requestHttps } from 'node:https';
import { text } from 'node:stream/consumers';
import { ConnectRefusedError, openConnect } from '@xylem/harness';
import { WAIT_MS } from '@xylem/testkit/deadlines';

/** Returns the status of an HTTP CONNECT request. It is 200 only once the agent has connected to the node. */
export async function dial(root: string, target: string, token: string): Promise<number> {
  try {
    (await openConnect(root, target, { 'Proxy-Authorization': `Bearer ${token}` })).destroy();
    return 200;
  } catch (error) {
    if (error instanceof ConnectRefusedError) return error.status;
    throw error;
  }
}

/** Sends a GET request, or posts a form. */
export async function request(
  root: string,
  host: string,
  path: string,
  headers: Readonly<Record<string, string>>,
  form?: Record<string, string>,
): Promise<{ status: number; body: string }> {
  const sent = requestHttps(`https://${root}${path}`, {
    method: form ? 'POST' : 'GET',
    headers: { host, ...headers, ...(form && { 'content-type': 'application/x-www-form-urlencoded' }) },
    agent: false,
    rejectUnauthorized: false,
    signal: AbortSignal.timeout(WAIT_MS),
  });
  const [response] = (await once(sent.end(String(new URLSearchParams(form))), 'response')) as [IncomingMessage];
  return { status: response.statusCode ?? 0, body: await text(response) };
}

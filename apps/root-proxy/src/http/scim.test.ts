import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, request } from 'node:http';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { status as Status } from '@grpc/grpc-js';
import { StatusError } from '@xylem/grpc';
import type { registry as wire } from '@xylem/wire/registry';
import { ScimEndpoint } from './scim.ts';

/** Serves the endpoint in front of a registry that accepts the token `valid`, or that fails with `registry.error`. */
async function openEndpoint(t: TestContext) {
  const registry = { requests: [] as wire.ScimRequest[], error: undefined as Error | undefined };
  const endpoint = new ScimEndpoint(async (forwarded) => {
    if (registry.error !== undefined) throw registry.error;
    registry.requests.push(forwarded);
    if (forwarded.method === 'PUT')
      return { status: 405, body: '{}', location: '', retryAfterS: 0, allow: 'GET, POST' };
    return { status: forwarded.token === 'valid' ? 200 : 401, body: '{}', location: '', retryAfterS: 0, allow: '' };
  });
  const server = createServer(
    (incoming, response) => void endpoint.serve(incoming.url.split('?')[0], incoming, response, '192.0.2.1:1'),
  );
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close().closeAllConnections());
  const base = `http://127.0.0.1:${server.address().port}`;
  const send = (token: string, path = '/scim/v2/Users', init: RequestInit = {}) =>
    fetch(`${base}${path}`, { headers: { authorization: `Bearer ${token}` }, ...init });
  return { registry, base, send };
}

test('forwards a request without an Origin header, with its query and body', async (t) => {
  const { registry, send } = await openEndpoint(t);
  const response = await send('valid', '/scim/v2/Users/1?attributes=active', { method: 'PATCH', body: '{"a":1}' });
  assert.deepEqual([response.status, response.headers.get('content-type')], [200, 'application/scim+json']);
  const { method, path, query, body, address } = registry.requests.at(-1);
  assert.deepEqual(
    [method, path, query, body, address],
    ['PATCH', '/Users/1', 'attributes=active', '{"a":1}', '192.0.2.1'],
  );
  assert.equal((await send('valid', '/scim/Users')).status, 404);
  assert.equal((await send('')).headers.get('www-authenticate'), 'Bearer');
});

test('sends the Allow header of a 405, and of no other response', async (t) => {
  const { send } = await openEndpoint(t);
  const responses = [await send('valid', '/scim/v2/Users', { method: 'PUT' }), await send('valid')];
  assert.deepEqual(
    responses.map(({ headers }) => headers.get('allow')),
    ['GET, POST', null],
  );
});

test('answers 503, which providers retry, if the registry is unreachable or has an external CA', async (t) => {
  const { registry, send } = await openEndpoint(t);
  for (const code of [Status.UNAVAILABLE, Status.DEADLINE_EXCEEDED, Status.UNIMPLEMENTED]) {
    registry.error = new StatusError(code, 'failed');
    const response = await send('valid');
    assert.deepEqual([response.status, (await response.json()).status], [503, '503']);
  }
});

test('A134: unknown tokens are refused before their body is read and are rate-limited, unlike an accepted one', async (t) => {
  const { base, send } = await openEndpoint(t);
  await send('valid');
  const headers = { authorization: 'Bearer wrong', 'content-length': 1_000_000 };
  const unfinished = request(`${base}/scim/v2/Users`, { method: 'POST', headers }).on('error', () => undefined);
  unfinished.flushHeaders();
  assert.equal((await once(unfinished, 'response'))[0].statusCode, 401);
  unfinished.destroy();
  const statuses = await Promise.all(Array.from({ length: 60 }, async () => (await send('wrong')).status));
  assert.deepEqual(new Set(statuses), new Set([401, 429]));
  assert.equal((await send('valid')).status, 200);
});

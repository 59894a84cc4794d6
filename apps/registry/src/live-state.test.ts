/** Tests what a registry passes on to root proxies for the JSON API, and what it accepts from them. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { request } from 'node:https';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { status as Status } from '@grpc/grpc-js';
import { memoryTlsSource } from '@xylem/pki';
import { eventually } from '@xylem/testkit/eventually';
import { RegistryService } from '@xylem/wire/registry';
import { DOMAIN } from './testing/enrolment.ts';
import { createJoinSecret, enrol, openPermissionBench } from './testing/permissions/callers.ts';
import { callOnce } from './testing/permissions/wire.ts';
import { ProxyClient } from './testing/proxy-client.ts';

test('a registry passes requests for live state on to a root proxy', async (t) => {
  const { wire, ports, callers, local, proxy: channel } = await openPermissionBench(t);
  const named = (name: string) => callers.find((each) => each.name === name) ?? assert.fail(name);
  const start = (name: string, path: string, { method = 'GET', port = ports.enrolPort } = {}) => {
    const { tls, accessToken } = named(name);
    const servername = `${port === ports.enrolPort ? 'enrol' : 'registry'}.${DOMAIN}`;
    const headers = { authorization: `Bearer ${accessToken}`, 'content-type': 'application/json' };
    const to = { host: '127.0.0.1', port, servername, ALPNProtocols: ['http/1.1'], agent: false };
    return request({ ...tls, ...to, method, path, headers });
  };
  const send = async (...args: Parameters<typeof start>) => {
    const [response] = await once(start(...args).end(), 'response');
    return { status: response.statusCode, headers: response.headers, body: await text(response) };
  };
  const connect = async ({ name, tls }) => {
    const options = { port: ports.port, tls: memoryTlsSource(tls), proxy: name, nonce: name };
    const client = await ProxyClient.open(options);
    t.after(() => client.kill());
    client.beat(500);
    await client.welcome();
    return client;
  };
  const listCalls = ({ received }: ProxyClient) => received.filter(({ $case }) => $case === 'apiCall');
  const answer = (id: string, status: number, body = '{}', from = channel) =>
    callOnce(from, RegistryService.answerApiCall, { id, status, text: body });

  const joining = { secret: await createJoinSecret(local, 'proxy'), role: 'proxy', name: 'other' };
  const other = await enrol(wire, 'other', '/v1/join', joining);
  await t.test('and fails them while none is connected', async () => {
    assert.equal((await send('admin', '/v1/status')).status, 503);
  });

  const proxy = await connect(named('proxy'));
  const nextCall = (url: string) => proxy.next('apiCall', (call) => call.url === url);
  await t.test('only for a valid login, and only the routes for live state', async () => {
    for (const name of ['anonymous', 'agent', 'proxy', 'disabled', 'removed', 'local'])
      assert.equal((await send(name, '/v1/status')).status, 401, name);
    for (const name of ['agent', 'proxy', 'local'])
      assert.equal((await send(name, '/v1/status', { port: ports.port })).status, 403, name);
    assert.equal((await send('admin', '/v1/user', { method: 'POST' })).status, 404);
    assert.equal((await send('admin', '/v1/machines', { method: 'POST' })).status, 405);
    assert.equal((await send('admin', '/v1/users')).status, 200);
    assert.deepEqual(listCalls(proxy), []);
  });

  await t.test("with the user's name, and no credential", async () => {
    const responded = once(start('admin', '/v1/agent-upgrades', { method: 'POST' }).end('{"a":1}'), 'response');
    const { id, source, _unknownFields, ...call } = await nextCall('/v1/agent-upgrades');
    assert.deepEqual(call, { user: 'admin', method: 'POST', url: '/v1/agent-upgrades', body: Buffer.from('{"a":1}') });
    assert.match(source, /^127\.0\.0\.1:\d+$/);
    await answer(id, 200, '{"b":2}');
    assert.equal(await text((await responded)[0]), '{"b":2}');
  });

  await t.test('and accepts only a status of the API, from the root proxy that it asked', async () => {
    const sent = send('user', '/v1/machines');
    const { id } = await nextCall('/v1/machines');
    await answer(id, 200, '{}', wire.channel(other.tls, 'direct'));
    await assert.rejects(answer(id, 307), { code: Status.INVALID_ARGUMENT });
    await answer(id, 429);
    const { status, headers } = await sent;
    assert.deepEqual([status, headers['retry-after'], headers['content-type']], [429, '1', 'application/json']);
    assert.equal(headers['xylem-root-proxy'], 'proxy');
  });

  await t.test('and holds only a few large answers that nobody reads', async () => {
    const large = 'x'.repeat(15 * 1_024 * 1_024);
    const ask = async (url: string, caller = 'user') => {
      const responded = once(start(caller, url).end(), 'response');
      await answer((await nextCall(url)).id, 200, large);
      return (await responded)[0];
    };
    const unread = [await ask('/v1/status?1'), await ask('/v1/status?2')];
    assert.equal((await ask('/v1/status?3')).resume().statusCode, 429);
    assert.ok((await text(await ask('/v1/status?auditor', 'auditor'))) === large, "a user blocked an auditor's answer");
    for (const response of unread) response.destroy();
    let attempt = 3;
    await eventually(async () => (await text(await ask(`/v1/status?${++attempt}`))) === large);
  });

  await t.test('a few at a time for each user, and fails them when the session ends', async () => {
    const before = listCalls(proxy).length;
    const waiting = Array.from({ length: 8 }, () => send('user', '/v1/connections'));
    await proxy.until('eight calls', () => (listCalls(proxy).length === before + 8 ? true : undefined));
    assert.equal((await send('user', '/v1/connections')).status, 429);
    waiting.push(send('admin', '/v1/audit-events'));
    await nextCall('/v1/audit-events');
    proxy.kill();
    for (const { status } of await Promise.all(waiting)) assert.equal(status, 503);
  });
});

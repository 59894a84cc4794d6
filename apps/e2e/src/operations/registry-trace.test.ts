/** Tests the traces that start at a registry: changes of membership, and calls. */
import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import { request } from 'node:https';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { LOGIN_PATH } from '@xylem/api';
import { TraceCollector } from '@xylem/e2e-kit/collector';
import type { CollectedSpan } from '@xylem/e2e-kit/collector';
import { AdminClient, Rig } from '@xylem/harness';
import { Secret, createCsr } from '@xylem/pki';
import { SPAN } from '@xylem/service';
import { freeAddress, startEtcd } from '@xylem/testkit';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { checkMembershipTraces } from './membership-trace.ts';

const collector = new TraceCollector();
before(() => collector.listen());
after(() => collector.close());

test('each change of membership is one trace, from two registries to the agents', (t) =>
  checkMembershipTraces(t, collector.endpoint, async (proxy, change) => {
    const roots = collector.spans.filter(
      ({ attributes }) => attributes['xylem.proxy'] === proxy && attributes['xylem.change'] === change,
    );
    return collector.spans.filter((span) => roots.some(({ traceId }) => traceId === span.traceId));
  }));

test("logins and other calls continue the caller's trace, hold no secret, and show an outage of the store", async (t) => {
  const [etcd, enrol] = [await startEtcd(), await freeAddress()];
  const registry = { enrol: { listen: enrol } };
  const rig = await Rig.create({ etcd: [etcd.endpoint], otlpEndpoint: collector.endpoint, registry });
  const admin = (): AdminClient => new AdminClient(join(rig.directory, 'registry', 'admin'), rig.registryAddress);
  t.after(() => rig.close().then(() => etcd.dispose()));
  await rig.startRegistry();
  const password = 'a secret that no span may hold';
  const addUser = (name: string): Promise<unknown> => {
    const client = admin();
    return client.addUser(name, new Secret(password), undefined).finally(() => client.close());
  };
  const find = (what: string, matches: (span: CollectedSpan) => boolean): Promise<CollectedSpan> =>
    collector.until(what, (spans) => spans.find(matches), WAIT_MS);
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const csr = createCsr(new Secret(privateKey.export({ type: 'pkcs8', format: 'pem' }).toString()));
  const send = async (digit: string, path: string, user?: string): Promise<CollectedSpan> => {
    const headers = { 'content-type': 'application/json', traceparent: `00-${digit.repeat(32)}-${'b'.repeat(16)}-01` };
    const method = user === undefined ? 'GET' : 'POST';
    const sent = request(`https://${enrol}${path}`, { method, headers, rejectUnauthorized: false });
    sent.end(user && JSON.stringify({ user, password, request: csr.request }));
    (await once(sent, 'response'))[0].resume();
    return find(path, ({ traceId }) => traceId === digit.repeat(32));
  };
  const summarize = ({ name, attributes, hasFailed }: CollectedSpan): unknown[] => [
    name,
    attributes['http.response.status_code'] ?? attributes['rpc.status_code'],
    hasFailed,
  ];

  await addUser('ada');
  const added = await find('the new user', ({ name }) => name.endsWith('/PutUser'));
  assert.deepEqual(summarize(added), [added.attributes['rpc.method'], 'OK', false]);
  const login = await send('1', LOGIN_PATH, 'ada');
  assert.deepEqual([...summarize(login), login.parentSpanId], ['POST /v1/login', '200', false, 'b'.repeat(16)]);
  assert.deepEqual(summarize(await send('2', LOGIN_PATH, 'nobody')), ['POST /v1/login', '401', false]);
  assert.deepEqual(summarize(await send('3', '/v1/users/secret?q=secret')), ['GET /v1/users/{name}', '401', false]);
  assert.deepEqual(summarize(await send('4', '/secret')), ['GET', '404', false]);

  await etcd.kill();
  const [failed] = await Promise.all([send('5', LOGIN_PATH, 'ada'), assert.rejects(addUser('bob'))]);
  assert.deepEqual(summarize(failed), ['POST /v1/login', '503', true]);
  const refused = await find('the failed call', ({ name, hasFailed }) => name === added.name && hasFailed);
  assert.equal(refused.attributes['error.type'], 'UNAVAILABLE');
  await find('the outage', ({ name, hasFailed }) => name === SPAN.storeUnreachable && hasFailed);
  assert.doesNotMatch(JSON.stringify(collector.spans), /secret/);
});

/** Sends the most expensive bodies to every operation in the table, and measures the registry's process. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { request } from 'node:https';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { MAX_REQUEST_VALUES } from '@xylem/base';
import { encodedMethod, GrpcChannel, StatusError } from '@xylem/grpc';
import { parseRoute } from '@xylem/grpc/json';
import { memoryTlsSource, readIdentityDirectory } from '@xylem/pki';
import { POLICY_LIMITS } from '@xylem/policy';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService, ResourceService, ScimService, resources } from '@xylem/wire/admin';
import { RegistryService, registry as wire } from '@xylem/wire/registry';
import { MAX_MESSAGE_BYTES, MAX_STREAM_MESSAGE_BYTES, MIB } from './config/request-sizes.ts';
import { OPERATIONS } from './api/table.ts';
import { DOMAIN } from './testing/enrolment.ts';
import { addServiceAccount, createJoinSecret, enrol } from './testing/permissions/callers.ts';
import { RegistryWire } from './testing/permissions/wire.ts';
import { listFieldBodies, listJsonBodies, listYamlTexts } from './testing/request-cost/bodies.ts';
import { MEMORY_CAP_MB, startCappedRegistry } from './testing/request-cost/capped-registry.ts';

/** The aim is 0.5 s. The same work takes up to twice the CPU time while other tests share the cores. */
const BUDGET = { megabytes: 100, cpuMs: 1_000 };
/** A large document within the limit on tokens costs about what a valid one does. It must fit the cap. */
const DOCUMENT_BUDGET = { megabytes: MEMORY_CAP_MB, cpuMs: Infinity };
/** The largest resource files must be received and decoded, in JSON twice, before they can be judged. */
const FILES_BUDGET = { megabytes: 200, cpuMs: 2_000 };

async function openBench(t) {
  const registry = await startCappedRegistry(t);
  const connect = (tls) => {
    const address = `127.0.0.1:${registry.port}`;
    const options = { address, serverName: `registry.${DOMAIN}`, maxMessageBytes: 2 * MAX_MESSAGE_BYTES };
    const channel = new GrpcChannel({ ...options, tls: memoryTlsSource(tls) });
    t.after(() => channel.close());
    return { tls, channel };
  };
  const ports = new RegistryWire(t, registry);
  const admin = connect(readIdentityDirectory(join(registry.dataDir, 'admin')).material);
  const user = connect((await addServiceAccount(ports, admin.channel, 'mallory')).tls);
  const joining = { secret: await createJoinSecret(admin.channel, 'proxy'), role: 'proxy', name: 'p1' };
  const proxy = connect((await enrol(ports, 'p1', '/v1/join', joining)).tls);
  const callerOf = ({ caller }) => ({ user, 'root-proxy': proxy })[caller] ?? admin;

  let sources = 0;
  /** Starts an HTTP request. Each has its own source address, so that no rate limit spares the registry the work. */
  const start = (caller, method, path, length) => {
    sources += 1;
    const tls = { ...(caller?.tls ?? { ca: admin.tls.ca }), servername: `enrol.${DOMAIN}`, agent: false };
    const from = { localAddress: `127.1.${Math.floor(sources / 250)}.${(sources % 250) + 1}` };
    const to =
      caller === admin ? { port: registry.port, servername: `registry.${DOMAIN}` } : { port: registry.enrolPort };
    const headers = { 'content-type': 'application/json', 'content-length': length };
    const options = { ...tls, ...from, ...to, host: '127.0.0.1', ALPNProtocols: ['http/1.1'] };
    return request({ ...options, method, path, headers }).on('error', () => undefined);
  };
  /** Resolves with the status. If `body` is a number, only that length is announced. */
  const http = async (caller, method, path, body) => {
    const sending = start(caller, method, path, body.length ?? body);
    if (typeof body === 'number') sending.flushHeaders();
    else sending.end(body);
    const [response] = await once(sending, 'response');
    await response.toArray();
    sending.destroy();
    return response.statusCode;
  };
  /** Resolves with the error, if the call fails. */
  const grpc = ({ channel }, path, body) =>
    channel.unary(encodedMethod(path), body, WAIT_MS).then(
      () => undefined,
      (error) => error,
    );

  const costs = [];
  const measure = async (name, bytes, work, budget = BUDGET) => {
    let cost;
    // Compilation and the registry's background work only ever add CPU time, so a slow result is measured again.
    for (let attempt = 0; attempt < 3 && (cost === undefined || cost.cpuMs >= budget.cpuMs); attempt += 1) {
      if (bytes > MIB / 4) await registry.collectGarbage();
      const measured = await registry.measure(work);
      cost = { ...measured, ...cost, cpuMs: Math.min(measured.cpuMs, cost?.cpuMs ?? Infinity) };
    }
    costs.push({ name, budget, ...cost });
  };
  return { registry, admin, user, proxy, callerOf, start, http, grpc, measure, costs };
}

async function attackUnary({ callerOf, http, grpc, measure }, operation) {
  const { path, route, maxBodyBytes, maxValues } = operation;
  const caller = callerOf(operation);
  const budget = maxBodyBytes === MAX_MESSAGE_BYTES ? FILES_BUDGET : BUDGET;
  assert.equal((await grpc(caller, path, Buffer.alloc(maxBodyBytes + 1)))?.reason, 'too-large', path);
  for (const [name, create] of listFieldBodies(operation, 'protobuf'))
    await measure(`${path}: ${name}`, maxBodyBytes, () => grpc(caller, path, create()), budget);
  if (route === undefined) return;
  const { verb, template, hasBody } = parseRoute(route);
  const url = template.replaceAll(/\{\w+\}/g, '1');
  assert.equal(await http(caller, verb, url, maxBodyBytes + 1), 413, route);
  if (!hasBody) return;
  for (const [name, create] of [...listJsonBodies(maxBodyBytes, maxValues), ...listFieldBodies(operation, 'json')]) {
    const send = async () =>
      assert.ok(![413, 429, 500].includes(await http(caller, verb, url, create())), `${route}: ${name}`);
    await measure(`${route}: ${name}`, maxBodyBytes, send, budget);
  }
}

async function attackEnrolment({ proxy, http, measure }, { path, method = 'POST', maxBodyBytes, viaRootProxy }) {
  if (method !== 'POST') return;
  assert.equal(await http(undefined, method, path, maxBodyBytes + 1), 413, path);
  for (const [name, create] of listJsonBodies(maxBodyBytes, MAX_REQUEST_VALUES)) {
    const send = async () => assert.equal(await http(undefined, method, path, create()), 400, `${path}: ${name}`);
    await measure(`${path}: ${name}`, maxBodyBytes, send);
  }
  if (viaRootProxy === 'never') return;
  const relayed = { path, body: ' '.repeat(maxBodyBytes + 1), address: '192.0.2.1' };
  assert.equal((await proxy.channel.unary(RegistryService.logIn, relayed, WAIT_MS)).status, 413, path);
}

async function attackStream({ measure }, { channel }, path) {
  await channel.connect();
  await measure(`${path}: an oversized message`, MIB, async () => {
    const stream = channel.stream(encodedMethod(path));
    stream.send(Buffer.alloc(8 * MAX_STREAM_MESSAGE_BYTES, Buffer.from([0x7a, 0])));
    await Array.fromAsync(stream);
    // A backup does not wait for its request.
    if (!path.endsWith('/Backup'))
      assert.match((await stream.closed).detail, /Bandwidth exhausted|ENHANCE_YOUR_CALM/, path);
  });
}

async function attackYaml({ admin: { channel }, measure }) {
  const setPolicy = (yaml) =>
    channel.unary(AdminService.setPolicy, { yaml, expectedVersion: 0n, checkOnly: true }, WAIT_MS);
  const diff = async (text) => {
    const asked = resources.DiffResourcesRequest.fromPartial({ desired: { files: [{ path: 'a.yaml', text }] } });
    return (await channel.unary(ResourceService.diffResources, asked, WAIT_MS)).plan;
  };
  const refuses = (name, send, text, budget) =>
    measure(name, text.length, async () => assert.ok((await send(text)).problems.length > 0, name), budget);
  for (const [name, text] of Object.entries(listYamlTexts(POLICY_LIMITS.bytes)))
    await refuses(`policy: ${name}`, setPolicy, text);
  for (const [name, text] of Object.entries(listYamlTexts(1_500_000))) await refuses(`resources: ${name}`, diff, text);
  await refuses('resources: empty documents', diff, '---\n'.repeat(3_500_000), FILES_BUDGET);
  await refuses('resources: invalid entries', diff, `${'- a\n'.repeat(300_000)}---\n`.repeat(12), FILES_BUDGET);

  const rules = Array.from(
    { length: POLICY_LIMITS.rules },
    (_, i) => `  - { name: rule-${i}, allow: [group:team-${i}], sites: [site-${i}], nodes: ['web:80', 'db:5432'] }\n`,
  );
  const largest = `rules:\n${rules.join('')}`;
  const most = POLICY_LIMITS.tokens - 10;
  await refuses('too many keys', setPolicy, `[${':,'.repeat(most / 2)}]`, DOCUMENT_BUDGET);
  await refuses('the most keys', setPolicy, `[${':,'.repeat(most / 3)}${'a,'.repeat(most / 6)}]`, DOCUMENT_BUDGET);
  const accept = async () => assert.deepEqual((await setPolicy(largest)).problems, []);
  await measure('the largest valid policy', largest.length, accept, DOCUMENT_BUDGET);
}

async function attackScim({ admin, proxy, measure }) {
  const { secret: token } = await admin.channel.unary(ScimService.addScimToken, { name: 'idp' }, WAIT_MS);
  const members = Array.from({ length: 50_000 }, (_, i) => ({ value: `${i}` }));
  const group = () => JSON.stringify({ displayName: 'g', members });
  const emails = () => JSON.stringify({ userName: 'u', emails: members });
  for (const [name, create] of [...listJsonBodies(4 * MIB, 110_000), ['members', group], ['emails', emails]]) {
    const asked = { token, method: 'POST', path: name === 'members' ? '/Groups' : '/Users', body: String(create()) };
    const send = () => proxy.channel.unary(RegistryService.scim, wire.ScimRequest.fromPartial(asked), WAIT_MS);
    await measure(`SCIM: ${String(name)}`, 4 * MIB, async () => assert.ok((await send()).status < 500, name));
  }
}

async function attackTokens({ http, measure }) {
  const part = Buffer.from(`{"a":${'['.repeat(8_000)}${']'.repeat(8_000)}}`).toString('base64url');
  const body = Buffer.from(JSON.stringify({ idToken: `${part}.${part}.AAAA`, request: 'x' }));
  const send = async () => assert.equal(await http(undefined, 'POST', '/v1/workload/login', body), 401);
  await measure('an ID token with nested claims', body.length, send);
}

test('A230: no request to any operation exhausts a registry', async (t) => {
  const bench = await openBench(t);
  const { registry, admin, user, proxy, costs } = bench;
  // The first JSON request loads the descriptors.
  assert.equal(await bench.http(admin, 'GET', '/v1/users', Buffer.alloc(0)), 200);
  let isDone = false;
  const bystander = (async () => {
    for (; !isDone; await delay(200))
      await proxy.channel.unary(RegistryService.getUserId, { user: 'mallory' }, WAIT_MS);
  })();
  try {
    for (const operation of OPERATIONS) {
      if (operation.kind === 'unary') await attackUnary(bench, operation);
      else if (operation.kind === 'enrolment') await attackEnrolment(bench, operation);
      else await attackStream(bench, bench.callerOf(operation), operation.path);
    }
    await attackStream(bench, user, '/grpc.reflection.v1.ServerReflection/ServerReflectionInfo');
    await attackYaml(bench);
    await attackScim(bench);
    await attackTokens(bench);
  } finally {
    isDone = true;
    await bystander;
  }
  const describe = ({ name, megabytes, peakMegabytes, cpuMs }) =>
    `${name}: ${megabytes} MB (${peakMegabytes} MB in all), ${cpuMs} ms`;
  for (const key of ['megabytes', 'cpuMs'])
    for (const cost of costs.toSorted((a, b) => b[key] - a[key]).slice(0, 12)) t.diagnostic(describe(cost));
  t.diagnostic(`${costs.length} bodies`);
  const excessive = costs.filter(
    ({ budget, megabytes, peakMegabytes, cpuMs }) =>
      megabytes >= budget.megabytes || cpuMs >= budget.cpuMs || peakMegabytes >= MEMORY_CAP_MB,
  );
  assert.deepEqual([excessive.map(describe), registry.errors], [[], []]);
});

test('A231: large bodies are read only for authorized callers, and only a few at a time', async (t) => {
  const { admin, user, start, http, grpc } = await openBench(t);
  const [large, apply] = [Buffer.alloc(15 * MIB), ResourceService.applyResources.path];
  assert.equal(await http(user, 'POST', '/v1/resources/apply', large.length), 403);
  assert.equal((await grpc(user, apply, Buffer.alloc(MAX_MESSAGE_BYTES + 1))).reason, 'role');

  const stall = async () => {
    const sending = start(admin, 'POST', '/v1/resources/apply', large.length);
    sending.setHeader('expect', '100-continue').flushHeaders();
    await once(sending, 'continue');
    return sending;
  };
  const stalled = [await stall(), await stall()];
  assert.equal(await http(admin, 'POST', '/v1/resources/apply', large.length), 429);
  const refusal = await grpc(admin, apply, large);
  assert.ok(refusal instanceof StatusError && refusal.reason === 'too-many');
  assert.equal(await http(admin, 'POST', '/v1/resources/apply', Buffer.from('[]')), 400, 'a small body is still read');
  assert.match(
    (await grpc(admin, ResourceService.diffResources.path, Buffer.alloc(large.length, 0xff))).detail,
    /not a valid protobuf/,
  );

  for (const sending of stalled) sending.destroy();
  await eventually(async () => (await grpc(admin, apply, large))?.reason !== 'too-many');
});

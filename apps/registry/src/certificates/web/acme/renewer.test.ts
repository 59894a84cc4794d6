// @test-alone: it changes environment variables.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { X509Certificate, generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import { createServer as createHttpServer } from 'node:http';
import type { ServerResponse } from 'node:http';
import { connect } from 'node:net';
import type { AddressInfo, Server } from 'node:net';
import { text } from 'node:stream/consumers';
import { after, before, test } from 'node:test';
import type { TestContext } from 'node:test';
import { createServer, setDefaultCACertificates } from 'node:tls';
import { freeAddress, startPebble } from '@xylem/testkit';
import type { Pebble } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { openRegistryStore } from '../../../store/registry-store.ts';
import { embedded } from '../../../testing/world.ts';
import { AcmeRenewer } from './renewer.ts';
import type { AcmeEvent } from './renewer.ts';
import { ACME_KEYS, decodeAcmeCertificate } from './records.ts';

const MINUTE_MS = 60_000;
const DAY_MS = 24 * 60 * MINUTE_MS;

let pebble: Pebble;
/** The registry that answers challenges. It is never the one that placed the order. */
let responder: AcmeRenewer | undefined;
/** Names that do not reach the root proxies. */
const unreachable = new Set<string>();
/** The server name of each validation attempt. */
const validated = new Set<string>();
const challengeServer = createServer({
  ALPNProtocols: ['acme-tls/1'],
  SNICallback(name, use) {
    validated.add(name);
    if (unreachable.has(name)) use(new Error('unreachable'));
    else void responder?.challengeFor(name).then((context) => use(null, context), use);
  },
}).on('secureConnection', (socket) => socket.on('error', () => undefined).resume());

async function listen(server: Server): Promise<number> {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port }: AddressInfo = Object(server.address());
  return port;
}

before(async () => {
  const request = 'req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN=localhost -keyout -';
  const args = [...request.split(' '), '-addext', 'subjectAltName=DNS:localhost'];
  const pem = execFileSync('openssl', args, { encoding: 'utf8', stdio: 'pipe' });
  const cert = new X509Certificate(pem).toString();
  setDefaultCACertificates([cert]);
  Object.assign(process.env, { PEBBLE_WFE_NONCEREJECT: '25', PEBBLE_AUTHZREUSE: '100' });
  pebble = await startPebble({ tls: { cert, key: pem }, challengePort: await listen(challengeServer) });
});
after(() => challengeServer.close());

/** Creates a store. Each `reconcile` uses a new manager, like a restarted or second registry. */
async function setUp(t: TestContext, apps: string[], directory = pebble.directory, excluded: string[] = []) {
  const publishers = new Map<string, string>();
  const store = openRegistryStore(await embedded(t), () => undefined);
  store.mirror.start();
  t.after(() => store.close());
  t.mock.timers.enable({ apis: ['Date'], now: Date.now() });
  unreachable.clear();
  const create = (onEvent: (event: AcmeEvent) => void): AcmeRenewer => {
    const options = { store, directory, contact: 'me@example.org', names: ['root.test'], apps: () => apps };
    return new AcmeRenewer({
      ...options,
      excludedNames: () => excluded,
      publishers: () => publishers,
      hasRootProxy: () => true,
      onEvent,
    });
  };
  responder = create(() => undefined);
  const events: AcmeEvent[] = [];
  const put = (key: string, value: string) =>
    store.commit({ compares: [], steps: [{ type: 'put', key, value, lease: 0n }] });
  return {
    events,
    publishers,
    put,
    read: async (key: string) => (await store.read(key, (value) => value)).record ?? '',
    /** Stores a 90-day certificate in the format of earlier releases. */
    seed(names: readonly string[], daysLeft: number, more: object = {}) {
      const notAfterMs = Date.now() + daysLeft * DAY_MS;
      const record = { names, cert: '', key: '', notBeforeMs: notAfterMs - 90 * DAY_MS, notAfterMs, ...more };
      return put(ACME_KEYS.certificate, JSON.stringify(record));
    },
    /** Returns a summary of the events. */
    async reconcile(afterMs = 0): Promise<readonly string[]> {
      t.mock.timers.tick(afterMs);
      validated.clear();
      const own: AcmeEvent[] = [];
      await create((event) => own.push(event)).reconcile();
      events.push(...own);
      return own.map(({ kind, names }) => `${kind} ${names}`);
    },
  };
}

test('renews with the stored account, without the names that fail, and adds them when they work again', async (t) => {
  const world = await setUp(t, ['gone.test', 'refused.test', 'wiki.test']);
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const accountKey = privateKey.export({ type: 'pkcs8', format: 'pem' }).toString();
  await world.put(ACME_KEYS.account, accountKey);
  await world.seed(['root.test', 'gone.test', 'refused.test', 'wiki.test'], 29);
  unreachable.add('gone.test');
  assert.deepEqual(await world.reconcile(), ['failed refused.test', 'failed gone.test', 'renewed root.test wiki.test']);
  const { cert = '' } = decodeAcmeCertificate(await world.read(ACME_KEYS.certificate)) ?? {};
  assert.equal(new X509Certificate(cert).subjectAltName, 'DNS:root.test, DNS:wiki.test');
  assert.equal(await world.read(ACME_KEYS.account), accountKey);

  assert.deepEqual(await world.reconcile(14 * MINUTE_MS), []);
  assert.deepEqual(await world.reconcile(MINUTE_MS), ['failed refused.test', 'failed gone.test']);
  assert.deepEqual([...validated], ['gone.test'], 'valid authorizations are reused');
  unreachable.clear();
  assert.deepEqual(await world.reconcile(29 * MINUTE_MS), []);
  assert.deepEqual(await world.reconcile(MINUTE_MS), ['failed refused.test', 'renewed root.test gone.test wiki.test']);
});

test('keeps a valid certificate while the main name fails, and renews the apps before it expires', async (t) => {
  const world = await setUp(t, ['wiki.test']);
  await world.seed(['root.test', 'wiki.test'], 29);
  unreachable.add('root.test');
  assert.deepEqual(await world.reconcile(), ['failed root.test']);
  assert.deepEqual(await world.reconcile(15 * DAY_MS), ['failed root.test', 'renewed wiki.test']);
});

test('registries that reconcile concurrently order one certificate', async (t) => {
  const world = await setUp(t, []);
  assert.deepEqual((await Promise.all([world.reconcile(), world.reconcile()])).flat(), ['renewed root.test']);
});

test('A50: published host names cannot use up the weekly certificate quota reserved for renewals', async (t) => {
  const world = await setUp(t, ['new.test']);
  const orderedMs = Array.from({ length: 40 }, (_, minutes) => Date.now() - minutes * MINUTE_MS);
  await world.seed(['root.test'], 31, { orderedMs });
  assert.deepEqual(await world.reconcile(), ['failed new.test']);
  assert.match(JSON.stringify(world.events), /40 certificates were ordered in the last week; new host names are/);
  assert.deepEqual(await world.reconcile(2 * DAY_MS), ['renewed root.test']);
});

test('the weekly limit defers new names, but not the removal of a name whose TLS now ends at a node', async (t) => {
  const world = await setUp(t, ['new.test'], pebble.directory, ['node.test']);
  const orderedMs = Array.from({ length: 40 }, (_, minutes) => Date.now() - minutes * MINUTE_MS);
  await world.seed(['root.test', 'node.test'], 80, { orderedMs });
  assert.deepEqual(await world.reconcile(), ['failed new.test', 'renewed root.test']);
  assert.deepEqual(await world.reconcile(MINUTE_MS), []);

  // Removals cannot use up the reserve for renewals either.
  await world.seed(['root.test', 'node.test'], 31, { orderedMs: [...orderedMs, ...orderedMs.slice(0, 5)] });
  assert.deepEqual(await world.reconcile(), []);
  assert.deepEqual(await world.reconcile(2 * DAY_MS), ['renewed root.test']);
});

test('A50: after a user has published and removed 38 names, an app and another user get a certificate', async (t) => {
  const names: string[] = [];
  const world = await setUp(t, names);
  await world.seed(['root.test'], 80);
  const outcomes = [];
  for (let number = 1; number <= 38; number += 1) {
    names[0] = `pr-${number}.test`;
    world.publishers.set(names[0], 'ci');
    outcomes.push(...(await world.reconcile(MINUTE_MS)));
  }
  assert.equal(outcomes.length, 15);
  await eventually(() => /15 of them for ci.*it waits until \d{4}-/.test(responder.explainWaits().get('pr-38.test')));
  names.unshift('wiki.test');
  assert.deepEqual(await world.reconcile(), ['renewed root.test wiki.test']);
  names.push('bob.test');
  world.publishers.set('bob.test', 'bob');
  assert.deepEqual(await world.reconcile(), ['renewed root.test wiki.test bob.test']);
  assert.deepEqual(await world.reconcile(7 * DAY_MS), ['renewed root.test wiki.test pr-38.test bob.test']);
});

test('names that fail validation, and changes to passthrough, count against their user', async (t) => {
  const [names, excluded]: string[][] = [[], []];
  const world = await setUp(t, names, pebble.directory, excluded);
  await world.seed(['root.test', 'vault.test'], 80);
  const outcomes = [];
  for (let number = 1; number <= 8; number += 1) {
    names[0] = `pr-${number}.test`;
    world.publishers.set(names[0], 'ci');
    unreachable.add(names[0]);
    outcomes.push(...(await world.reconcile()));
  }
  assert.equal(outcomes.length, 6);
  names.length = 0;
  excluded.push('vault.test');
  world.publishers.set('vault.test', 'ci');
  assert.deepEqual(await world.reconcile(59 * MINUTE_MS), []);
  assert.deepEqual(await world.reconcile(MINUTE_MS), ['renewed root.test']);
  assert.deepEqual(JSON.parse(await world.read(ACME_KEYS.charges)), [
    { user: 'ci', atMs: Date.now(), hasFailed: false },
  ]);
});

/** Starts a CA that answers each new order through `onOrder`, for responses that Pebble never sends. */
async function startScriptedCa(t: TestContext, onOrder: (names: string[], response: ServerResponse) => void) {
  const server = createHttpServer((request, response) => {
    void text(request).then((body) => {
      const at = (path: string): string => `http://${request.headers.host}/${path}`;
      response.setHeader('replay-nonce', 'nonce').setHeader('location', at('resource'));
      if (request.url !== '/order')
        return void response.end(JSON.stringify({ newNonce: at('n'), newAccount: at('a'), newOrder: at('order') }));
      const { identifiers } = JSON.parse(Buffer.from(JSON.parse(body).payload, 'base64url').toString());
      onOrder(
        identifiers.map(({ value }: { value: string }) => value),
        response,
      );
    });
  });
  t.after(() => server.close());
  return `http://127.0.0.1:${await listen(server)}/directory`;
}

function sendProblem(response: ServerResponse, status: number, type: string, fields: object): void {
  response.writeHead(status).end(JSON.stringify({ type: `urn:ietf:params:acme:error:${type}`, ...fields }));
}

test('waits as long as Retry-After requests, given in seconds or as a date', async (t) => {
  const retryAfter = [() => '36000', () => new Date(Date.now() + 2 * DAY_MS).toUTCString(), () => ''];
  const directory = await startScriptedCa(t, (_names, response) => {
    response.setHeader('retry-after', retryAfter.shift()?.() ?? '');
    sendProblem(response, 429, 'rateLimited', { detail: 'too many certificates already issued for "root.test"' });
  });
  const world = await setUp(t, ['wiki.test'], directory);
  const failed = ['failed root.test wiki.test'];
  assert.deepEqual(await world.reconcile(), failed);
  assert.deepEqual(await world.reconcile(599 * MINUTE_MS), []);
  assert.deepEqual(await world.reconcile(MINUTE_MS), failed);
  assert.deepEqual(await world.reconcile(2 * DAY_MS - MINUTE_MS), []);
  assert.deepEqual(await world.reconcile(MINUTE_MS), failed);
});

test("a name that fails the whole order delays only its own user's names", async (t) => {
  const orders: string[] = [];
  const directory = await startScriptedCa(t, (names, response) => {
    orders.push(names.join(' '));
    response.setHeader('retry-after', names.includes('ci.test') ? '600000' : '0');
    sendProblem(response, 429, 'rateLimited', { detail: 'too many certificates already issued' });
  });
  const world = await setUp(t, ['wiki.test', 'ci.test', 'bob.test'], directory);
  world.publishers.set('ci.test', 'ci').set('bob.test', 'bob');
  await world.seed(['root.test'], 80);
  assert.deepEqual(await world.reconcile(), ['failed ci.test', 'failed bob.test', 'failed root.test wiki.test']);
  await world.reconcile(15 * MINUTE_MS);
  assert.deepEqual(orders.slice(-2), ['root.test wiki.test bob.test', 'root.test wiki.test']);
});

test('finds the names at fault in subproblems, in a rate limit and by bisection', async (t) => {
  const directory = await startScriptedCa(t, (names, response) => {
    const subproblems = [{ detail: 'CAA forbids it', identifier: { type: 'dns', value: 'a.test' } }];
    if (names.includes('a.test')) sendProblem(response, 400, 'compound', { detail: 'several', subproblems });
    else if (names.includes('b.test'))
      sendProblem(response, 429, 'rateLimited', { detail: 'too many failed authorizations (5) for "b.test"' });
    else if (names.includes('c.test')) sendProblem(response, 400, 'rejectedIdentifier', { detail: 'not allowed' });
    else response.writeHead(201).end('{}');
  });
  const world = await setUp(t, ['a.test', 'b.test', 'c.test', 'd.test'], directory);
  await world.seed(['root.test', 'd.test'], 80);
  assert.deepEqual(await world.reconcile(), ['failed a.test', 'failed b.test', 'failed c.test']);
});

test('reaches the CA through HTTPS_PROXY', async (t) => {
  const port = Number(new URL(pebble.directory).port);
  const tunnels: string[] = [];
  const proxy = createHttpServer().on('connect', (request, socket) => {
    tunnels.push(request.url ?? '');
    socket.write('HTTP/1.1 200 OK\r\n\r\n');
    const upstream = connect(port, '127.0.0.1').on('error', () => socket.destroy());
    socket
      .on('error', () => upstream.destroy())
      .pipe(upstream)
      .pipe(socket);
    t.after(() => [socket, upstream].forEach((end) => end.destroy()));
  });
  t.after(() => proxy.close());
  const original = process.env;
  process.env = { HTTPS_PROXY: `http://127.0.0.1:${await listen(proxy)}` };
  t.after(() => void (process.env = original));
  // Nothing listens on this port, so Pebble is reachable only through the proxy.
  const directory = `https://localhost:${(await freeAddress()).split(':')[1]}/dir`;
  const world = await setUp(t, [], directory);
  assert.deepEqual(await world.reconcile(), ['renewed root.test']);
  assert.deepEqual([...new Set(tunnels)], [new URL(directory).host]);
});

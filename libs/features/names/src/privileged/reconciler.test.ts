// @test-starts: the helper for names, on addresses in 127.88.0.0/16
/** Runs the helper as on macOS and Windows, where it needs no firewall, with a real client and a local web server. */
import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import { Resolver } from 'node:dns/promises';
import { once } from 'node:events';
import { chmodSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { Agent, createServer, get } from 'node:http';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { Connection, SocketEndpoint } from '@xylem/connection';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { eventually } from '@xylem/testkit/eventually';
import { connectToHelper, helperEndpoint } from '../protocol/control-connection.ts';
import { NameClient } from '../client/name-client.ts';
import { MAX_LISTED_NAMES, sendMessage } from '../protocol/messages.ts';
import { AddressTable } from './address-table.ts';
import { startControlServer } from './control-server.ts';
import { startDnsServer } from './dns-server.ts';
import { NameReconciler } from './reconciler.ts';
import { ListenerDelivery } from './listener-delivery.ts';

const WEB = 'web.berlin.xylem.internal';

function createSession(directory: string, port: number, nodes = ['web.berlin', 'denied.berlin']) {
  const listing = { nodes, ports: new Map(nodes.map((name) => [name, [port]])), networks: [] };
  return {
    profile: { name: 'default', suffix: 'xylem.internal', directory },
    sites: { listing, refresh: () => Promise.resolve() },
    async dial({ node }) {
      if (node !== 'web') throw new CommandError(STATUS.denied, 'no rule allows it');
      const socket = connect({ port, host: '127.0.0.1', allowHalfOpen: true });
      await once(socket, 'connect');
      return new SocketEndpoint(socket);
    },
    carry: (node, socket) => new Connection(new SocketEndpoint(socket), node),
    failed: () => undefined,
    refuse: () => false,
  };
}

async function start(t: TestContext) {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-helper-'));
  const seen = { requests: 0, flushes: 0, account: String(process.geteuid()) };
  const web = createServer((_, response) => response.end(`request ${(seen.requests += 1)}`)).listen(0, '127.0.0.1');
  await once(web, 'listening');
  const { port } = web.address();
  const table = new AddressTable(join(directory, 'addresses'));
  const helper = new NameReconciler({
    table,
    delivery: new ListenerDelivery(table, () => Promise.resolve(seen.account)),
    resolver: {
      update: () => Promise.resolve('a test'),
      flushCache: async () => void (seen.flushes += 1),
      close: () => Promise.resolve(),
    },
    listingsFile: join(directory, 'listings'),
    log: () => undefined,
  });
  const source = { addressOf: (host) => helper.addressOf(host), upstreamServers: () => Promise.resolve([]) };
  const dns = await startDnsServer('127.0.0.1', 0, source);
  const close = await startControlServer(directory, (connection) => helper.serve(connection));
  const client = new NameClient({ note: () => undefined, origins: ['https://app.example'], directory });
  const [resolver, agent] = [new Resolver(), new Agent({ keepAlive: true, maxSockets: 1 })];
  t.after(async () => {
    agent.destroy();
    for (const each of [client, dns, web, { close }]) each.close();
    await helper.close();
    rmSync(directory, { recursive: true });
  });
  resolver.setServers([`127.0.0.1:${dns.address().port}`]);
  client.update([createSession(directory, port)]);
  await eventually(() => client.status().state === 'active');
  const request = async (name: string, headers = {}): Promise<string> => {
    const [host] = await resolver.resolve4(name);
    const [response] = await once(get({ host, port, agent, headers: { host: name, ...headers } }), 'response');
    return `${response.statusCode} ${await text(response)}`;
  };
  return { directory, seen, port, table, helper, client, resolver, dns, request };
}

test('A206: blocks a later request of an untrusted page on a kept-alive connection', async (t) => {
  const { request, seen } = await start(t);
  const pairs = [
    [{}, { origin: 'https://evil.example' }],
    [{ origin: 'https://app.example' }, { origin: 'null' }],
    [{ origin: 'http://db.tokyo.xylem.internal:81' }, { origin: 'http://web.berlin.xylem-staging.internal' }],
    [{ host: `${WEB.toUpperCase()}.:80` }, { host: 'rebound.example' }],
    [{ referer: 'http://wiki.example/', 'upgrade-insecure-requests': '1' }, { referer: 'http://wiki.example/' }],
  ];
  for (const [index, [trusted, untrusted]] of pairs.entries()) {
    assert.equal(await request(WEB, trusted), `200 request ${index + 1}`);
    assert.match(await request(WEB, untrusted), /^403 xylem: blocked /);
  }
  assert.equal(seen.requests, pairs.length);
});

test('tells the reason for a refused dial to the user, but not to an untrusted page', async (t) => {
  const { request } = await start(t);
  assert.equal(await request('denied.berlin.xylem.internal'), '403 xylem: no rule allows it\n');
  assert.doesNotMatch(await request('denied.berlin.xylem.internal', { host: 'rebound.example' }), /no rule|berlin/);
});

test('explains a hidden origin, which --allow-origin does not accept', async (t) => {
  const { request } = await start(t);
  const response = await request(WEB, { origin: 'null' });
  assert.match(response, /^403 .*hides its origin.*xylem forward/);
  assert.doesNotMatch(response, /--allow-origin/);
});

test("resets another account's connection", async (t) => {
  const { request, seen } = await start(t);
  seen.account = '4242';
  await assert.rejects(request(WEB), { code: 'ECONNRESET' });
});

test("flushes the system's cache once when a refused name becomes available", async (t) => {
  const { directory, port, seen, helper, client, resolver } = await start(t);
  const late = 'late.berlin.xylem.internal';
  await assert.rejects(resolver.resolve4(late), { code: 'ENOTFOUND' });
  await helper.reconcile();
  assert.equal(seen.flushes, 0);
  client.update([createSession(directory, port, ['late.berlin'])]);
  await eventually(() => seen.flushes !== 0);
  assert.equal((await resolver.resolve4(late)).length, 1);
  await helper.reconcile();
  assert.equal(seen.flushes, 1);
});

test('withholds a name while another program listens on its port', async (t) => {
  const { table, port, seen, helper, client, request } = await start(t);
  const other = createServer().listen(port, table.assign(WEB, 'test'));
  await once(other, 'listening');
  await assert.rejects(request(WEB), { code: 'ENOTFOUND' });
  t.after(() => other.close());
  await helper.reconcile();
  await eventually(() => /not available by name.*EADDRINUSE/.test(client.status().detail));
  assert.equal(seen.flushes, 0);
  await once(other.close(), 'close');
  await helper.reconcile();
  assert.equal(seen.flushes, 1);
  assert.equal(await request(WEB), '200 request 1');
});

test('DNS ignores case and malformed queries, has no AAAA records, and refuses other domains', async (t) => {
  const { resolver, dns } = await start(t);
  for (const hex of ['', 'ff', '000101000001000000000000c00c']) dns.send(Buffer.from(hex, 'hex'), dns.address().port);
  assert.deepEqual(await resolver.resolve4(WEB.toUpperCase()), await resolver.resolve4(WEB));
  await assert.rejects(resolver.resolve6(WEB), { code: 'ENODATA' });
  await assert.rejects(resolver.resolve4(`_x.${WEB}`), { code: 'ENOTFOUND' });
  await assert.rejects(resolver.resolve4('web.berlin.example.internal'), { code: 'EREFUSED' });
});

test('A207: refuses an unproven account, a foreign suffix, too many names and a second client', async (t) => {
  const { directory, request } = await start(t);
  const unproven = connect(helperEndpoint(directory));
  sendMessage(unproven, { type: 'hello', uid: process.geteuid(), nonce: '' });
  sendMessage(unproven, { type: 'proof', token: 'a guess' });
  assert.match(await text(unproven), /could not be verified/);
  const many = Array.from({ length: MAX_LISTED_NAMES + 1 }, () => ({ name: 'a.b', ports: [] }));
  for (const [suffix, nodes, reason] of [
    ['corp.internal', [], /a suffix must be/],
    ['xylem-a b.internal', [], /a suffix must be/],
    ['xylem.internal', many, /at most 4096 names/],
    ['xylem.internal', [], /another xylem up/],
  ]) {
    const { socket, messages } = await connectToHelper(directory);
    sendMessage(socket, { type: 'publish', listings: [{ suffix, nodes, networks: [] }] });
    assert.match((await messages.next()).value.reason, reason);
    socket.destroy();
  }
  assert.equal(await request(WEB), '200 request 1');
});

test('A207: a client refuses a helper that another account could have replaced', async (t) => {
  const { directory, helper } = await start(t);
  chmodSync(directory, 0o777);
  await assert.rejects(connectToHelper(directory), /other accounts can write/);
  t.after(
    await startControlServer(
      directory,
      (each) => helper.serve(each),
      () => Promise.resolve('PC\\ann'),
    ),
  );
  (await connectToHelper(directory, 'win32')).socket.destroy();
  const file = helperEndpoint(directory, 'win32');
  const publicKey = generateKeyPairSync('ed25519').publicKey.export({ type: 'spki', format: 'pem' });
  writeFileSync(file, JSON.stringify({ ...JSON.parse(readFileSync(file, 'utf8')), publicKey }));
  await assert.rejects(connectToHelper(directory, 'win32'), /another program listens/);
});

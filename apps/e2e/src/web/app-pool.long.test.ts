/** The pooled connections to apps, as a browser over HTTP/2 meets them. See docs/internals/decisions/app-pool.md. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { connect, createServer as createHttp2Server } from 'node:http2';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, before, test } from 'node:test';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';
import { APP_POLICY, startAppSite } from './app-site.ts';

const APPS = `apps:
  plain.test: app.berlin:80
  public.test: app.berlin:80
  moving.test: app.berlin:80
  h2.test: { upstream: 'app.berlin:82', protocol: http2 }`;
const LARGE = Buffer.alloc(4_000_000);
const UPLOAD = Buffer.alloc(100_000);
let site, login;
/** The responses that the test has yet to allow. */
const held = [];

const serveAs = (name) => (request, response) => {
  if (request.url === '/events') response.writeHead(200, { 'content-type': 'text/event-stream' }).write('\n');
  else if (request.url === '/large') response.end(LARGE);
  else if (request.url === '/held') request.resume().on('end', () => held.push(response));
  else response.end(`${name} ${request.socket.remotePort}`);
};
const servers = [
  createServer({ keepAliveTimeout: 0 }, serveAs('first')),
  createServer({ keepAliveTimeout: 0 }, serveAs('second')),
  createHttp2Server({ maxSessionMemory: 1_000 }, serveAs('h2')),
];

/** Opens a browser's connection to an app, and returns a function that starts a request on it. */
function openSession(t, host, credentials = login) {
  const options = { servername: host, rejectUnauthorized: false, maxSessionMemory: 1_000 };
  const session = connect(`https://127.0.0.1:${site.port}`, options);
  t.after(() => session.destroy());
  return (path, body) => {
    const head = { ':authority': host, ':path': path, 'user-agent': 'Mozilla/5.0', ...credentials };
    const post = body && { ':method': 'POST', 'content-length': body.length };
    return session.request({ ...head, ...post }, { signal: AbortSignal.timeout(WAIT_MS) }).end(body);
  };
}

async function setApps(apps) {
  const file = join(site.deployment.directory, 'apps.yaml');
  writeFileSync(file, APP_POLICY + apps);
  await site.xylem(`policy set ${file}`);
}

before(async () => {
  for (const server of servers) await once(server.listen(0, '127.0.0.1'), 'listening');
  site = await startAppSite(...servers.map((server) => server.address().port));
  const token = readFileSync(join(site.deployment.userDir, 'access-token'), 'utf8').trim();
  login = { 'xylem-authorization': `Bearer ${token}` };
  await setApps(APPS);
  await site.xylem('apps set public.test --public');
});
after(async () => {
  await site.deployment.close();
  for (const server of servers) server.close();
});

test('a link waits for none of 30 uploads, and a form for one', async (t) => {
  const start = openSession(t, 'plain.test');
  const uploads = Array.from({ length: 30 }, () => text(start('/held', UPLOAD)));
  await eventually('the first uploads', () => held.length >= 6);
  const form = text(start('/', 'a=1'));
  assert.match(await text(start('/')), /^first/);
  held.shift().end('stored');
  assert.match(await form, /^first/);
  assert.ok(held.length < 24, 'uploads are still queued');
  for (let left = 29; left > 0; left -= 1) (await eventually('the next upload', () => held.shift())).end('stored');
  assert.deepEqual(new Set(await Promise.all(uploads)), new Set(['stored']));
});

test('140 people behind one address keep an event stream each, and a click still works', async (t) => {
  const people = Array.from({ length: 140 }, () => openSession(t, 'public.test', {}));
  const streams = people.map((start) => start('/events'));
  const received = await Promise.all(streams.map((stream) => once(stream, 'data')));
  assert.deepEqual(new Set(received.map(String)), new Set(['\n']));
  for (const body of [undefined, 'a=1']) assert.match(await text(people[0]('/', body)), /^first/);
  assert.ok(streams.every(({ closed }) => !closed));
});

test("100 paused downloads from an HTTP/2 app do not block the login's other requests", async (t) => {
  const start = openSession(t, 'h2.test');
  const downloads = [];
  while (downloads.length < 100) {
    downloads.push(start('/large'));
    assert.equal((await once(downloads.at(-1), 'response'))[0][':status'], 200);
  }
  const other = openSession(t, 'h2.test');
  for (let count = 0; count < 10; count += 1) assert.equal((await text(other('/large'))).length, LARGE.length);
  assert.equal((await text(downloads[0])).length, LARGE.length);
});

test("a pooled connection is not reused after the app's upstream or the node's address has changed", async (t) => {
  const start = openSession(t, 'moving.test');
  const click = () => text(start('/'));
  const awaitServer = async (name) => {
    const answer = await eventually(click, (page) => page.startsWith(name));
    assert.equal(await click(), answer, 'the connection is pooled');
  };
  await awaitServer('first');
  await setApps(APPS.replace('moving.test: app.berlin:80', 'moving.test: app.berlin:81'));
  await awaitServer('second');

  const file = join(site.deployment.directory, 'berlin-a1.yaml');
  const [first, second] = servers.map((server) => `127.0.0.1:${server.address().port}`);
  writeFileSync(file, readFileSync(file, 'utf8').replace(second, first));
  await awaitServer('first');
});

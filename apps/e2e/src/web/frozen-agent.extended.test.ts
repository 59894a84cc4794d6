/** Freezes an app's only agent with SIGSTOP while requests of every kind are in progress. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, request as httpRequest } from 'node:http';
import { createServer as createHttp2Server } from 'node:http2';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { LONG_WAIT, eventually } from '@xylem/testkit/eventually';
import { startAppSite } from './app-site.ts';

const HALF = 'x'.repeat(100_000);

test('unanswered requests fail soon after their agent has frozen, and transfers outlast the gap', async (t) => {
  const arrived = [];
  const thawed = Promise.withResolvers();
  const serve = async (request, response) => {
    arrived.push(request.url);
    if (request.url === '/held') return;
    if (request.url === '/download') {
      response.write(HALF);
      await thawed.promise;
    }
    response.end(await text(request).catch(String));
  };
  const servers = [createServer, createHttp2Server].map((create) =>
    create((...pair) => void serve(...pair)).listen(0, '127.0.0.1'),
  );
  servers[0].on('upgrade', (_request, socket) => {
    socket.on('error', () => socket.destroy());
    socket.write('HTTP/1.1 101 OK\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n');
    socket.pipe(socket);
  });
  await Promise.all(servers.map((server) => once(server, 'listening')));
  const site = await startAppSite(...servers.map((server) => server.address().port));
  t.after(async () => {
    site.agent.kill('SIGCONT');
    await site.deployment.close();
    for (const server of servers) server.close();
  });
  const hosts = ['one.localhost', 'two.localhost'];
  await site.xylem('apps add one.localhost app.berlin:80 --public');
  await site.xylem('apps add two.localhost app.berlin:81 --public --protocol http2');
  const start = (host, method, path, headers = {}) =>
    httpRequest({ host: '127.0.0.1', port: site.port, method, path, headers: { host, ...headers }, agent: false });
  const responseTo = async (request) => (await once(request, 'response'))[0];
  const outcomeOf = async (request) => {
    const { statusCode, headers } = (await responseTo(request)).resume();
    return `${statusCode} ${headers['retry-after']}`;
  };
  for (const host of hosts) await eventually(() => outcomeOf(start(host, 'GET', '/').end()), /^200/, LONG_WAIT);

  const waiting = hosts.flatMap((host) => [
    outcomeOf(start(host, 'GET', '/held').end()),
    outcomeOf(start(host, 'POST', '/held').end('a=1')),
  ]);
  const downloads = await Promise.all(hosts.map((host) => responseTo(start(host, 'GET', '/download').end())));
  const uploads = hosts.map((host) => start(host, 'PUT', '/upload', { 'content-length': 2 * HALF.length }));
  const echoes = uploads.map((upload) => responseTo(upload).then(text));
  for (const upload of uploads) upload.write(HALF);
  const upgrade = start(hosts[0], 'GET', '/socket', { connection: 'Upgrade', upgrade: 'websocket' }).end();
  const [, socket] = await once(upgrade, 'upgrade');
  t.after(() => socket.destroy());
  await eventually(() => arrived.filter((path) => path === '/held' || path === '/upload').length === 6);

  site.agent.kill('SIGSTOP');
  // These find no idle connection, or one that is about to lose its route.
  const later = hosts.map((host) => outcomeOf(start(host, 'GET', '/held').end()));
  assert.deepEqual(await Promise.all(waiting), ['503 5', '502 undefined', '503 5', '502 undefined']);
  assert.deepEqual(await Promise.all(later), ['503 5', '503 5']);

  // The transfers can resume only if those answers came before the time for resuming ran out.
  site.agent.kill('SIGCONT');
  thawed.resolve();
  for (const upload of uploads) upload.end(HALF);
  socket.write('still here');
  assert.equal(String(await once(socket, 'data')), 'still here');
  assert.deepEqual(await Promise.all(downloads.map((download) => text(download))), [HALF, HALF]);
  assert.deepEqual(await Promise.all(echoes), [HALF + HALF, HALF + HALF]);
});

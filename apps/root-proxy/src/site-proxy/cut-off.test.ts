import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { test } from 'node:test';
import { connect } from 'node:tls';
import { joinByToken } from '@xylem/api';
import { parseFullJoinToken } from '@xylem/pki';
import { eventually } from '@xylem/testkit/eventually';
import { WebSocket, WebSocketServer } from 'ws';
import { RegistryChannel } from '../registry/registry-channel.ts';
import { DialAdmission } from '../routing/admission.ts';
import { Administrator } from '../testing/administrator.ts';
import { alwaysFirstBackend } from '../testing/balancer.ts';
import { DOMAIN } from '../testing/credentials.ts';
import { World, claimedBy } from '../testing/world.ts';
import { closeWhenCutOff, findCutOff } from './cut-off.ts';

const HOUR_MS = 3_600_000;
const HOST = 'chat.example';
const POLICY = `apps: { ${HOST}: 'web.home:80' }\nrules: [{ name: all, allow: [bob], sites: ['*'], nodes: ['*'] }]`;

test('a site proxy closes its connections after an hour without a registry, or once it is refused', (t) => {
  t.mock.timers.enable({ apis: ['setInterval'] });
  for (const [silence, expected] of [
    [{ silentMs: 0 }, 0],
    [{ silentMs: HOUR_MS - 1, reason: 'unreachable' }, 0],
    [{ silentMs: HOUR_MS, reason: 'unreachable' }, 1],
    [{ silentMs: 1, reason: 'denied' }, 1],
  ]) {
    const events = [];
    const deps = { link: { silence: () => silence }, dials: { closeMatching: (matches) => Number(matches()) } };
    const stop = closeWhenCutOff({ proxy: 'attic', ...deps, audit: { record: (event) => events.push(event) } });
    t.mock.timers.tick(1_000);
    stop();
    assert.equal(events.length, expected, JSON.stringify(silence));
  }
});

test('a refusal stands through a later outage, until a registry accepts the site proxy', () => {
  const link = new RegistryChannel(undefined, [], true);
  link.markUnreachable('revoked', 'denied');
  link.markUnreachable('timeout');
  const refusal = new DialAdmission({ authorizer: {}, findCutOff: () => findCutOff(link) }).check({});
  assert.deepEqual(refusal, { kind: 'refused', detail: 'the site proxy is refused by the server' });
  link.markReachable();
  assert.equal(findCutOff(link), undefined);
});

test('a WebSocket at a site proxy ends after an hour of outage and with the site, and one at the server goes on', async (t) => {
  const world = await World.create(alwaysFirstBackend, POLICY);
  const app = createServer();
  t.after(() => world.close().then(() => app.close()));
  new WebSocketServer({ server: app }).on('connection', (socket) => socket.on('error', () => undefined));
  await once(app.listen(0, '127.0.0.1'), 'listening');
  world.nodes.set('web', app.address().port);
  const p1 = await world.proxy('p1');
  const administrator = await Administrator.of(world);
  t.after(() => administrator.close());
  const { token } = parseFullJoinToken(await administrator.addSiteProxyToken('home'));
  const addresses = [{ host: '127.0.0.1', port: world.registry.enrolPort }];
  const as = { role: 'proxy', name: 'attic' } as const;
  await joinByToken({ directory: join(world.tempDir, 'joined'), addresses, domain: DOMAIN, token, as });
  const attic = await world.proxy('attic', { siteProxy: { root: `127.0.0.1:${p1.ports.public}` } });
  await world.agent('home', 'nas');
  await eventually(() => claimedBy(attic, 'nas') && claimedBy(p1, 'nas'));
  const open = async ({ ports }): Promise<WebSocket> => {
    const socket = new WebSocket(`wss://${HOST}/`, {
      headers: { 'xylem-authorization': `Bearer ${world.token('bob')}` },
      createConnection: () =>
        connect({ host: '127.0.0.1', port: ports.public, servername: HOST, rejectUnauthorized: false }),
    });
    t.after(() => socket.terminate());
    await once(socket, 'open');
    return socket;
  };
  const [atHome, atServer] = [await open(attic), await open(p1)];
  assert.equal(attic.status().dials.openConnections, 1);

  const { silence } = RegistryChannel.prototype;
  const anHourLater = t.mock.method(RegistryChannel.prototype, 'silence', function () {
    const real = silence.call(this);
    return { ...real, silentMs: real.silentMs && real.silentMs + HOUR_MS };
  });
  await world.registry.kill();
  await eventually('the close at home', () => atHome.readyState === WebSocket.CLOSED);
  atServer.ping();
  await once(atServer, 'pong');

  anHourLater.mock.restore();
  await world.startRegistry();
  await eventually(() => [p1, attic].every((each) => each.status().registry.state === 'connected'));
  const again = await open(attic);
  assert.equal(attic.status().dials.openConnections, 1);
  const afterRestart = await Administrator.of(world);
  t.after(() => afterRestart.close());
  assert.equal((await afterRestart.removeSite('home')).unconfirmed, undefined);
  await eventually('the close with the site', () => again.readyState === WebSocket.CLOSED);
  await eventually(() => attic.log.some(({ detail }) => /denied: .*revoked/.test(detail)));
});

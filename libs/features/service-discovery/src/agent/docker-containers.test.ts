import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import type { ServerResponse } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { formatPort } from '@xylem/base';
import { excludeOpsPort } from './candidate.ts';
import type { ServiceCandidate } from './candidate.ts';
import { followDockerContainers } from './docker-containers.ts';

const container = (name: string): object => ({ Names: [`/${name}`], Created: 1, Labels: { 'xylem.expose': 'true' } });

for (const [event, changed, expected] of [
  ['die', [], []],
  ['rename', [container('orders')], ['container orders']],
] as const) {
  test(`follows a ${event} event that the engine sends before its list changes`, async (t) => {
    const directory = mkdtempSync(join(tmpdir(), 'xylem-engine-'));
    const socket = join(directory, 'docker.sock');
    // The first list is the initial one, and the second follows the event.
    const lists = [[container('db')], [container('db')]];
    let events: ServerResponse | undefined;
    const engine = createServer((request, response) => {
      if (request.url?.startsWith('/events')) return (events = response).flushHeaders();
      if (lists.length === 2) events?.write(`${JSON.stringify({ Action: event })}\n`);
      response.end(JSON.stringify(lists.shift() ?? changed));
    });
    await once(engine.listen(socket), 'listening');
    const stopped = new AbortController();
    t.after(() => {
      stopped.abort();
      engine.close();
      rmSync(directory, { recursive: true });
    });

    const seen: (readonly string[])[] = [];
    const following = followDockerContainers(
      { socket, connectTo: 'container' },
      (candidates) => {
        if (seen.push(candidates.map(({ source }) => source)) === 3) events?.end();
      },
      stopped.signal,
    );
    await assert.rejects(following, /closed the event stream/);
    assert.deepEqual(seen.slice(0, 3), [['container db'], ['container db'], expected]);
  });
}

const DESKTOP = { OperatingSystem: 'Docker Desktop' };
const ROOTLESS = { ServerVersion: '29.4.1', SecurityOptions: ['name=seccomp,profile=builtin', 'name=rootless'] };
const WIKI = {
  ...container('wiki'),
  NetworkSettings: { Networks: { bridge: { IPAddress: '172.17.0.2' } } },
  Ports: [
    { PrivatePort: 80, Type: 'tcp', IP: '::', PublicPort: 8_080 },
    { PrivatePort: 80, Type: 'tcp', IP: '0.0.0.0', PublicPort: 8_080 },
    { PrivatePort: 53, Type: 'udp', IP: '127.0.0.2', PublicPort: 5_300 },
    { PrivatePort: 443, Type: 'tcp' },
  ],
};

/** Returns the ports of a container, or why it is skipped. Without `info`, the engine forbids that request. */
async function discover(info: object | undefined, changes: object = {}, options: object = {}): Promise<string> {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-engine-'));
  const socket = join(directory, 'docker.sock');
  const engine = createServer(({ url = '' }, response) => {
    if (url.startsWith('/info')) response.writeHead(info === undefined ? 403 : 200).end(JSON.stringify(info));
    else if (url.startsWith('/events')) response.end();
    else
      response.end(
        JSON.stringify(
          [{ ...WIKI, ...changes }].filter(({ Labels }) => !url.includes('label') || Labels?.['xylem.expose']),
        ),
      );
  });
  await once(engine.listen(socket), 'listening');
  const seen: ServiceCandidate[] = [];
  const settings = { socket: `unix://${socket}`, connectTo: 'auto', isInContainer: false, ...options } as const;
  const following = followDockerContainers(settings, (found) => void seen.push(...found), new AbortController().signal);
  await assert.rejects(following, /closed the event stream/).finally(() => {
    engine.close();
    rmSync(directory, { recursive: true });
  });
  if (seen[0] === undefined) return 'not offered';
  const found = excludeOpsPort(seen[0], 9_102);
  return 'problem' in found
    ? found.problem
    : found.node.ports.map(({ port, address }) => `${formatPort(port)}=${address}`).join(' ');
}

test('offers only published ports with Docker Desktop and rootless engines', async () => {
  const published = '80=127.0.0.1:8080 53/udp=127.0.0.2:5300';
  assert.equal(await discover(DESKTOP), published);
  assert.equal(await discover(ROOTLESS), published);
  assert.equal(await discover({}, {}, { connectTo: 'published' }), published);
});

test("uses a container's own address wherever the agent can reach it", async () => {
  const own = '80=172.17.0.2:80 443=172.17.0.2:443 53/udp=172.17.0.2:53';
  assert.equal(await discover({ OperatingSystem: 'Debian' }), own);
  assert.equal(await discover(undefined), own);
  assert.equal(await discover(DESKTOP, {}, { isInContainer: true }), own);
  assert.equal(await discover(ROOTLESS, {}, { connectTo: 'container' }), own);
});

test('skips a container that cannot be reached, with the remedy', async () => {
  const Labels = { 'xylem.expose': 'true', 'xylem.ports': '443' };
  assert.match(await discover(DESKTOP, { Ports: WIKI.Ports.slice(3) }), /publishes no port.*--publish 127.0.0.1::443$/);
  assert.match(await discover(DESKTOP, { Labels }), /port 443 is not published/);
  const onHost = { Labels, Ports: [], NetworkSettings: { Networks: { host: {} } } };
  assert.match(await discover(ROOTLESS, onHost), /port 443 is not published.*outside the host network/);
  assert.match(await discover({}, { NetworkSettings: { Networks: { none: {} } } }), /no IP address; .*--network/);
  assert.match(await discover({}, onHost, { network: 'xylem' }), /outside the host network, in that network$/);
  const unlisted = { NetworkSettings: { Networks: {} } };
  assert.match(await discover({}, { ...unlisted, Ports: [] }), /another container's, move its labels/);
  assert.equal(await discover(ROOTLESS, unlisted), await discover(ROOTLESS));
  assert.equal(await discover({ ...ROOTLESS, ServerVersion: '29.5.0' }, onHost), '443=localhost:443');
  assert.equal(await discover(DESKTOP, onHost), '443=localhost:443');
  assert.match(await discover(DESKTOP, { Ports: [{ ...WIKI.Ports[1], PublicPort: 9_102 }] }), /metrics address/);
});

test('offers the containers of the offered network, at their addresses in it', async () => {
  const outside = { immich_default: { IPAddress: '172.18.0.2' } };
  const inside = { ...outside, xylem: { IPAddress: '172.19.0.2' } };
  const missing = 'it has no IP address in the Docker network "xylem"; add that network to the container';
  for (const [network, Networks, Labels, expected] of [
    ['xylem', inside, {}, '80=172.19.0.2:80'],
    ['xylem', inside, null, '80=172.19.0.2:80'],
    ['xylem', inside, { 'xylem.expose': 'false' }, 'not offered'],
    ['xylem', inside, { 'xylem.network': 'immich_default' }, '80=172.18.0.2:80'],
    ['xylem', outside, {}, 'not offered'],
    ['xylem', outside, { 'xylem.expose': 'true' }, missing],
    ['constructor', inside, {}, 'not offered'],
    [undefined, inside, {}, 'not offered'],
  ] as const) {
    const changes = { Labels, NetworkSettings: { Networks }, Ports: WIKI.Ports.slice(0, 1) };
    assert.equal(await discover({}, changes, { network }), expected, JSON.stringify([network, changes]));
  }
});

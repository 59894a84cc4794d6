import assert from 'node:assert/strict';
import { EventEmitter, once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { serviceDiscoverySchema } from '@xylem/agent/config-keys/discover';
import { GrantBench } from '@xylem/agent/testing/grants';
import { ServiceDiscovery } from './service-discovery.ts';

const WIKI = {
  ...{ Names: ['/wiki'], Created: 1, Labels: { 'xylem.expose': 'true' }, Ports: [{ PrivatePort: 80, Type: 'tcp' }] },
  NetworkSettings: { Networks: { bridge: { IPAddress: '172.17.0.2' } } },
};
const WEB = { name: 'web', ports: [{ port: 80, address: '10.9.0.5:80' }] };

test('a failure of the engine cuts no connection, but its answer without the container does', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-engine-'));
  const socket = join(directory, 'docker.sock');
  let containers: readonly object[] | undefined = [WIKI];
  const engine = createServer((request, response) => {
    if (containers === undefined) response.writeHead(500).end();
    else if (request.url?.startsWith('/events')) response.flushHeaders();
    else response.end(JSON.stringify(containers));
  });
  await once(engine.listen(socket), 'listening');
  const [bench, offers] = [new GrantBench([WEB]), new EventEmitter()];
  const discovery = new ServiceDiscovery({
    settings: serviceDiscoverySchema.parse({ docker: { enabled: true, socket, connectTo: 'container' } }),
    ...{ kubernetes: { serviceAccountDir: '' }, configured: [WEB], opsPort: 0, log: { info() {}, warn() {} } },
    offer: (nodes) => {
      bench.offer(nodes);
      offers.emit('offer', nodes.map(({ name }) => name).join());
    },
  });
  t.after(() => {
    discovery.stop();
    engine.close();
    rmSync(directory, { recursive: true });
  });
  bench.nodes.mayReturn = (name) => discovery.mayReturn(name);
  // Before the first answer, only a node of the configuration is known not to be a container.
  assert.deepEqual([discovery.mayReturn('wiki'), discovery.mayReturn('web')], [true, false]);
  assert.deepEqual(await once(offers, 'offer'), ['web,wiki']);
  await bench.sign({ rules: [{ nodes: ['*'] }] });
  const [web, wiki] = [await bench.open({ node: 'web', port: 80 }), await bench.open({ node: 'wiki', port: 80 })];

  containers = undefined;
  engine.closeAllConnections();
  assert.deepEqual(await once(offers, 'offer'), ['web']);
  bench.offer(discovery.merge([]));
  assert.deepEqual([web, wiki], [['the agent no longer offers web.berlin:80'], []]);

  containers = [];
  assert.deepEqual(await once(offers, 'offer'), ['']);
  assert.deepEqual(wiki, ['the agent no longer offers wiki.berlin:80']);
});

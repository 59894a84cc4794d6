/** A web app, a database, Kubernetes and UDP at a site. */
import assert from 'node:assert/strict';
import { createSocket } from 'node:dgram';
import { on, once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { KubernetesServer } from '@xylem/harness';
import { startPostgresServer } from '@xylem/testkit';
import { DISTANT_HOST } from '../distance.ts';
import { portOfAddress, retryUntilReady } from '../run.ts';
import { printWith } from './commands.ts';
import { copyWith } from './files.ts';
import { MB, writeBytes } from './inputs.ts';
import { HOSTS } from './scene.ts';
import type { Scene } from './scene.ts';
import { lazily } from './trial.ts';
import type { Attempt, PathRow, Trial } from './trial.ts';

const CONFIG_MAPS = 200;
const DATAGRAMS_IN_FLIGHT = 50;

export function listServiceRows(scene: Scene): readonly PathRow[] {
  return [...listAppRows(scene), ...listDatabaseRows(scene), ...listKubectlRows(scene), ...listUdpRows(scene)];
}

function listAppRows(scene: Scene): readonly PathRow[] {
  const header = scene.path('header');
  writeFileSync(header, `Xylem-Authorization: Bearer ${scene.rig.accessToken}`, { mode: 0o600 });
  return Object.entries({ '2 kB': 2_000, '8 MB': 8 * MB }).map(([size, bytes]) => {
    const file = writeBytes(join(scene.www, `app-${bytes}`), bytes);
    const get = (port: number): Attempt => {
      const curl = `curl -fsSk -H @${header} --resolve ${HOSTS.app}:${port}:${DISTANT_HOST}`;
      return copyWith(scene, file, (to) => `${curl} https://${HOSTS.app}:${port}/${basename(file)} -o ${to}`);
    };
    const attempt: Attempt = async (trial) => get(await scene.nginxPort())(trial);
    return { name: `web app: GET ${size}`, xylem: get(portOfAddress(scene.root)), peer: { name: 'nginx', attempt } };
  });
}

function listDatabaseRows(scene: Scene): readonly PathRow[] {
  const start = lazily(async () => {
    const server = await startPostgresServer();
    scene.cleanup.defer(() => server.stop());
    const { port, user, password, caFile } = server;
    const passwordFile = scene.path('password');
    writeFileSync(passwordFile, password, { mode: 0o600 });
    const login = { address: `127.0.0.1:${port}`, user, passwordFile, caFile, database: 'shop' };
    const databases = [{ name: 'orders', protocol: 'postgres', port: 5_432, ...login }];
    const agent = await scene.startSite('shop', { databases });
    const xylem = `xylem db connect orders.shop --client ${server.program('psql')} --`;
    await retryUntilReady([agent], () => scene.shell(`${xylem} -c 'select 1'`));
    const target = `host=${DISTANT_HOST} port=${port} user=${user} dbname=shop sslmode=require`;
    return { xylem, direct: `PGPASSWORD=$(cat ${passwordFile}) ${server.program('psql')} '${target}'` };
  });
  return [1, 100_000].map((rows) => {
    const select = `-XAtc "select 'row ' || md5(n::text) from generate_series(1, ${rows}) n"`;
    const query = (psql: string): Attempt => printWith(scene, `${psql} ${select}`, /^row /gm, rows);
    const attempt: Attempt = (trial) => start().then(({ direct }) => scene.directly(() => query(direct)(trial)));
    return {
      name: `xylem db connect: select ${rows} ${rows === 1 ? 'row' : 'rows'}`,
      xylem: async (trial) => query((await start()).xylem)(trial),
      peer: { name: 'direct psql', attempt },
    };
  });
}

function listKubectlRows(scene: Scene): readonly PathRow[] {
  const start = lazily(() => startCluster(scene));
  return Object.entries({ 'one object': 'map0', [`${CONFIG_MAPS} objects of 5 kB`]: '' }).map(([what, name]) => {
    const get =
      (way: 'xylem' | 'peer'): Attempt =>
      async (trial) => {
        const script = `${(await start())[way]} get configmap ${name} -o json`;
        await printWith(scene, script, /"name": "map\d+"/g, name === '' ? CONFIG_MAPS : 1)(trial);
      };
    return { name: `kubectl: get ${what}`, xylem: get('xylem'), peer: { name: 'kubectl', attempt: get('peer') } };
  });
}

/** Resolves with two kubectl commands, which have cached the API's discovery documents. */
async function startCluster(scene: Scene): Promise<Record<'xylem' | 'peer', string>> {
  // The server looks for an address to advertise on the default route, which the network namespace lacks.
  const cluster = await KubernetesServer.start({ flags: { 'advertise-address': '192.0.2.1' } });
  scene.cleanup.defer(() => cluster.close());
  const create = (kind: string, name: string, fields: object = {}): object => ({
    apiVersion: kind === 'ClusterRoleBinding' ? 'rbac.authorization.k8s.io/v1' : 'v1',
    kind,
    metadata: { name },
    ...fields,
  });
  const subjects = [
    { kind: 'Group', name: 'developers' },
    { kind: 'ServiceAccount', name: 'agent', namespace: 'default' },
  ];
  await cluster.apply(
    create('ServiceAccount', 'agent'),
    create('ClusterRoleBinding', 'bench', { roleRef: { kind: 'ClusterRole', name: 'cluster-admin' }, subjects }),
    ...Array.from({ length: CONFIG_MAPS }, (_, index) =>
      create('ConfigMap', `map${index}`, { data: { text: `${index} `.repeat(5_000).slice(0, 5_000) } }),
    ),
  );
  const serviceAccountDir = await cluster.mountServiceAccount('default', 'agent');
  const kubernetes = { server: cluster.url, serviceAccountDir, impersonate: true };
  const agent = await scene.startSite('cluster', { kubernetes });
  const server = `https://${DISTANT_HOST}:${await scene.reverseForward(portOfAddress(cluster.url))}`;
  const peer = `${cluster.kubectlPath} --kubeconfig ${cluster.kubeconfig} --server ${server} --tls-server-name 127.0.0.1`;
  await retryUntilReady([agent], () =>
    scene.shell(`xylem kubeconfig cluster; ${cluster.kubectlPath} get configmap map0; ${peer} get configmap map0`),
  );
  return { xylem: cluster.kubectlPath, peer };
}

function listUdpRows(scene: Scene): readonly PathRow[] {
  const start = lazily(async () => {
    const echo = scene.cleanup.use(createSocket('udp4'));
    echo.on('message', (message, { port, address }) => echo.send(message, port, address));
    await once(echo.bind(0, '127.0.0.1'), 'listening');
    const direct = echo.address().port;
    await scene.startSite('udp', {
      nodes: [{ name: 'echo', ports: [{ port: '7/udp', address: `127.0.0.1:${direct}` }] }],
    });
    return { direct, forwarded: await scene.listen((port) => `xylem forward ${port}:echo.udp:7/udp`) };
  });
  return Object.entries({ 'one exchange on a new flow': 1, '500 exchanges of 1 kB': 500 }).map(([what, count]) => {
    const attempt: Attempt = (trial) =>
      start().then(({ direct }) => scene.directly(() => exchange(trial, DISTANT_HOST, direct, count)));
    return {
      name: `xylem forward, UDP: ${what}`,
      xylem: async (trial) => exchange(trial, '127.0.0.1', (await start()).forwarded, count),
      peer: { name: 'direct UDP', attempt },
      warmsUp: count === 1,
    };
  });
}

/** Times `count` echoes. As a DNS client does, it repeats the requests that get no answer. */
async function exchange(trial: Trial, host: string, port: number, count: number): Promise<void> {
  const socket = trial.cleanup.use(createSocket('udp4'));
  socket.connect(port, host);
  await once(socket, 'connect');
  const unanswered = new Set<string>();
  let sent = 0;
  const sendNext = (): void => {
    const request = String((sent += 1)).padEnd(1_000, '.');
    unanswered.add(request);
    socket.send(request);
  };
  const repeat = setInterval(() => unanswered.forEach((request) => socket.send(request)), 1_000);
  trial.cleanup.defer(() => clearInterval(repeat));
  await trial.time(async (signal) => {
    while (sent < Math.min(count, DATAGRAMS_IN_FLIGHT)) sendNext();
    for await (const [answer] of on(socket, 'message', { signal })) {
      if (unanswered.delete(String(answer)) && sent < count) sendNext();
      if (unanswered.size === 0) break;
    }
  });
  assert.equal(sent, count);
}

/** Tests service discovery against a real Kubernetes API server, and a Docker engine that the test starts for itself. */
import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, before, test } from 'node:test';
import type { TestContext } from 'node:test';
import { promisify } from 'node:util';
import { KubernetesServer, REPOSITORY, Service, childEnvironment, openConnect, serviceCommand } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { freeAddress, guardChild, requirePackages } from '@xylem/testkit';
import { LONG_WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';
import { parse, stringify } from 'yaml';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { NamespaceSite } from './namespace-site.ts';

const CHART = join(REPOSITORY, 'deploy', 'charts', 'xylem-agent');
const run = promisify(execFile);

let deployment: JoinedDeployment;
let root: string;

before(async () => {
  deployment = await JoinedDeployment.create({ certificateTtlMs: 3_600_000 });
  await deployment.startRegistry();
  root = (await deployment.startProxy('p1')).addresses.public;
});
after(() => deployment.close());

/** Waits until the last list that the site's agent offered is exactly these nodes. */
async function expectNodes(site: string, ...nodes: readonly string[]): Promise<void> {
  const { recorder } = deployment;
  const last = (): string => String(recorder.events(EVENT.nodesOffered, site).at(-1)?.fields['nodes']);
  const isOffered = (): true | undefined => last().split(',').sort().join() === nodes.join() || undefined;
  await recorder.until(`the nodes ${nodes.join()}`, isOffered, LONG_WAIT_MS);
}

async function expectLog(site: string, event: string, pattern: RegExp): Promise<void> {
  const { recorder } = deployment;
  const find = (): unknown => recorder.events(event, site).find(({ fields }) => pattern.test(JSON.stringify(fields)));
  await recorder.until(`${event} with ${pattern.source}`, find, LONG_WAIT_MS);
}

/** Returns what the target sends, once it accepts a connection. */
async function dialWhenOffered(target: string): Promise<string> {
  const dial = async () => text((await openConnect(root, target)).end());
  return eventually(target, dial, { timeoutMs: LONG_WAIT_MS, retryErrors: true });
}

function service(namespace: string, name: string, metadata: object, spec: object = {}): object {
  const ports = [{ name: 'a', port: 7 }];
  return { apiVersion: 'v1', kind: 'Service', metadata: { namespace, name, ...metadata }, spec: { ports, ...spec } };
}

/** Installs the agent chart in the namespace `edge`, and returns the settings that its pods would have. */
async function installChart(cluster: KubernetesServer, release: string, namespaces: readonly string[]) {
  const values = join(cluster.directory, `${release}.yaml`);
  writeFileSync(values, stringify({ leaf: release, root, discovery: { enabled: true, namespaces } }));
  await cluster.helm('install', release, CHART, '--namespace=edge', '--values', values);
  const read = (kind: string, path: string): Promise<string> =>
    cluster.kubectl('get', kind, release, '--namespace=edge', `-o=jsonpath={${path}}`);
  const { discover } = parse(await read('configmap', '.data.leaf-agent\\.yaml')) as { discover: object };
  assert.equal(await read('statefulset', '.spec.template.spec.automountServiceAccountToken'), 'true');
  const account = await read('statefulset', '.spec.template.spec.serviceAccountName');
  return { discover, serviceAccountDir: await cluster.mountServiceAccount('edge', account) };
}

/** Starts an agent on this machine that finds the API server as in a pod. No test dials the nodes that it offers. */
async function startPodAgent(t: TestContext, cluster: KubernetesServer, site: string, settings: object): Promise<void> {
  await deployment.joinAgent(site, 'a1', root);
  const file = join(deployment.agentDirectory(site, 'a1'), 'leaf-agent.yaml');
  const { nodes: _, ...joined } = parse(readFileSync(file, 'utf8')) as Record<string, unknown>;
  const ops = { listen: await freeAddress() };
  writeFileSync(file, stringify({ ...joined, ops, log: { level: 'info' }, ...settings }));
  const [command, ...args] = serviceCommand('leaf-agent', file);
  const { hostname, port } = new URL(cluster.url);
  const env = { ...childEnvironment(), KUBERNETES_SERVICE_HOST: hostname, KUBERNETES_SERVICE_PORT: port };
  const agent = new Service({ name: site, command, args, env, logFile: `${file}.log` }, deployment.recorder.record);
  t.after(() => agent.stop(2_000));
}

test('an agent follows the Services that opt in, with only the RBAC rules of its chart', async (t) => {
  const cluster = await KubernetesServer.start();
  t.after(() => cluster.close());
  const optIn = { 'xylem/expose': 'true' };
  await cluster.apply(
    ...['edge', 'shop', 'other'].map((name) => ({ apiVersion: 'v1', kind: 'Namespace', metadata: { name } })),
    service('shop', 'web', { annotations: optIn }, { clusterIP: '10.96.0.50' }),
    service('shop', 'hidden', {}),
    service('shop', 'alias', { annotations: optIn }, { type: 'ExternalName', externalName: 'db.invalid' }),
    service('edge', 'db', { labels: optIn, annotations: { 'xylem/name': 'db' } }, { clusterIP: 'None' }),
    service('other', 'api', { annotations: optIn }),
  );
  const { discover, serviceAccountDir } = await installChart(cluster, 'pod', ['edge', 'shop']);
  // The certificate of the API server names the address at which the namespace has a relay to it.
  const site = new NamespaceSite(deployment, 'pod');
  t.after(() => site.close());
  await site.start(deployment, {
    name: 'pod',
    root,
    servers: [new URL(cluster.url).host],
    joinFlags: ['--node', 'fixed=10.0.0.5:7'],
    config: { discover, kubernetes: { server: cluster.url, serviceAccountDir } },
    zone: { 'db.edge.svc': [['10.244.0.3']] },
  });
  await expectNodes('pod', 'db', 'fixed', 'web-shop');
  assert.equal(await dialWhenOffered('web-shop.pod:7'), 'pod 10.96.0.50 7\n');
  assert.equal(await dialWhenOffered('db.pod:7'), 'pod 10.244.0.3 7\n');
  await expectLog('pod', EVENT.serviceDiscoverySkipped, /shop\/alias.*ExternalName/);

  await cluster.kubectl('annotate', '--namespace=shop', 'service/hidden', 'xylem/expose=true', 'xylem/name=fixed');
  await expectLog('pod', EVENT.serviceDiscoverySkipped, /shop\/hidden.*fixed is taken by a node in the agent/);
  await cluster.kubectl('annotate', '--namespace=shop', 'service/hidden', 'xylem/name-');
  await cluster.kubectl('delete', '--namespace=shop', 'service/web');
  await expectNodes('pod', 'db', 'fixed', 'hidden-shop');

  await cluster.kill();
  await expectLog('pod', EVENT.serviceDiscoveryFailed, /kubernetes\/shop/);
  assert.equal(await dialWhenOffered('db.pod:7'), 'pod 10.244.0.3 7\n');
  await cluster.restart();
  await cluster.kubectl('label', '--namespace=edge', 'service/db', 'xylem/expose-');
  await expectNodes('pod', 'fixed', 'hidden-shop');

  const wide = await installChart(cluster, 'wide', ['*']);
  const kubernetes = { serviceAccountDir: wide.serviceAccountDir };
  await startPodAgent(t, cluster, 'wide', { discover: wide.discover, kubernetes });
  await expectNodes('wide', 'api-other', 'hidden-shop');
  await startPodAgent(t, cluster, 'narrow', { discover: wide.discover, kubernetes: { serviceAccountDir } });
  await expectLog('narrow', EVENT.serviceDiscoveryFailed, /status 403.*may list and watch Services/);
});

/** Starts a Docker engine with its own socket and files, in the site's network namespace. */
async function startEngine(t: TestContext, home: string, site: NamespaceSite): Promise<() => Promise<void>> {
  const paths = ['data-root', 'exec-root', 'pidfile', 'config-file'].map((flag) => `--${flag}=${join(home, flag)}`);
  writeFileSync(join(home, 'config-file'), JSON.stringify({ 'deprecated-key-path': join(home, 'key.json') }));
  const flags = [`--host=unix://${join(home, 'docker.sock')}`, '--iptables=false', '--storage-driver=vfs', ...paths];
  // A private /run keeps the engine from using a containerd that is already running.
  const script = 'mount -t tmpfs none /run && PATH=/usr/bin:/usr/sbin exec dockerd --bip=172.30.0.1/24 "$@"';
  const namespaces = [`--target=${site.pid}`, '--net', 'unshare', '--mount'];
  const engine = spawn('nsenter', [...namespaces, 'sh', '-c', script, 'sh', ...flags], { stdio: 'ignore' });
  guardChild(engine);
  engine.ref();
  const exited = once(engine, 'exit');
  const stop = async (): Promise<void> => {
    engine.kill('SIGTERM');
    await exited;
  };
  t.after(stop);
  await eventually(() => existsSync(join(home, 'docker.sock')) || engine.exitCode !== null, LONG_WAIT);
  assert.equal(engine.exitCode, null, 'the Docker engine exited');
  return stop;
}

test('an agent follows the Docker containers that opt in', async (t) => {
  await requirePackages('docker.io', 'busybox-static');
  const home = mkdtempSync(join(tmpdir(), 'xylem-docker-'));
  const socket = join(home, 'docker.sock');
  const docker = (...args: readonly string[]): Promise<unknown> =>
    run('/usr/bin/docker', [`--host=unix://${socket}`, ...args], { env: { HOME: home } });
  const site = new NamespaceSite(deployment, 'host');
  t.after(() => site.close());
  const config = { discover: { docker: { enabled: true, socket } } };
  await site.start(deployment, { name: 'host', root, joinFlags: ['--node', 'fixed=10.0.0.5:7'], config });
  await expectLog('host', EVENT.serviceDiscoveryFailed, /ENOENT.*check that the engine is running/);
  const stopEngine = await startEngine(t, home, site);
  t.after(() => rmSync(home, { recursive: true, force: true }));

  mkdirSync(join(home, 'image'));
  copyFileSync('/bin/busybox', join(home, 'image', 'busybox'));
  await run('tar', ['-cf', join(home, 'image.tar'), '-C', join(home, 'image'), 'busybox']);
  await docker('import', join(home, 'image.tar'), 'greeter');
  const start = (name: string, ...flags: readonly string[]): Promise<unknown> => {
    const server = ['/busybox', 'nc', '-ll', '-p', '8080', '-e', '/busybox', 'echo', name];
    return docker('run', '--detach', '--stop-signal=KILL', '--name', name, ...flags, 'greeter', ...server);
  };
  await start('shop_web_1', '--label=xylem.expose=true', '--expose=8080');
  await start('hidden', '--expose=8080');
  await start('db', '--label=xylem.expose=true', '--label=xylem.name=orders', '--label=xylem.ports=8080');
  await start('portless', '--label=xylem.expose=true');
  await expectNodes('host', 'fixed', 'orders', 'shop-web-1');
  assert.equal(await dialWhenOffered('shop-web-1.host:8080'), 'shop_web_1\n');
  assert.equal(await dialWhenOffered('orders.host:8080'), 'db\n');
  await expectLog('host', EVENT.serviceDiscoverySkipped, /container portless.*xylem\.ports/);

  await docker('stop', 'db');
  await expectNodes('host', 'fixed', 'shop-web-1');
  await docker('rename', 'shop_web_1', 'web');
  await expectNodes('host', 'fixed', 'web');
  await stopEngine();
  await expectNodes('host', 'fixed');
});

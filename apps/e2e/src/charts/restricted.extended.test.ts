/**
 * Installs both charts under the restricted Pod Security level, and runs their containers with a user ID that the image
 * does not know. The bucket, the ingress and the token issuer have private CAs. It needs root.
 */
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import type { Socket } from 'node:net';
import { join, relative } from 'node:path';
import { pipeline } from 'node:stream';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { connect as connectTls, createServer as createTlsServer } from 'node:tls';
import { KubernetesServer, REPOSITORY, childEnvironment, xylemCommand } from '@xylem/harness';
import { S3Mock } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { API_PORT, NODE_ADDRESS, PodRunner } from './pod-runner.ts';
import type { Pod } from './pod-runner.ts';

const USER_ID = 1_000_680_000;
const [REGISTRY, ROOT, AGENT] = ['10.244.0.2', '10.244.0.3', '10.244.0.4'];
const ISSUER = `https://${NODE_ADDRESS}:${API_PORT}`;
const HOSTS = `127.0.0.1 localhost
${NODE_ADDRESS} root.test s3.test
${REGISTRY} xylem-registry xylem-registry-0.xylem-registries.default.svc
${ROOT} xylem xylem-root-0.xylem-roots.default.svc`;
const caBundle = { configMapName: 'private-ca', key: 'bundle.pem' };

let kubernetes: KubernetesServer;
let runner: PodRunner;
const path = (name: string): string => join(kubernetes.directory, name);
const kubectl = (command: string): Promise<string> => kubernetes.kubectl(...command.split(' '));

const untilReady = (host: string) =>
  eventually(`${host} is ready`, async () => (await fetch(`http://${host}:9100/readyz`)).ok, { retryErrors: true });

const relayTo = (url: string) => (socket: Socket) =>
  pipeline(socket, connect(Number(new URL(url).port), new URL(url).hostname), socket, () => {});

async function startCluster(bucket: S3Mock): Promise<void> {
  const flags = {
    'advertise-address': NODE_ADDRESS,
    'service-account-issuer': ISSUER,
    'service-account-jwks-uri': `${ISSUER}/openid/v1/jwks`,
  };
  kubernetes = await KubernetesServer.start({ flags });
  runner = new PodRunner(kubernetes, xylemCommand()[0], HOSTS);
  const request = 'openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256';
  const script = `${request} -subj /CN=ca -keyout ca.key -out ca.crt
    ${request} -subj /CN=web -CA ca.crt -CAkey ca.key -keyout tls.key -out tls.crt \
      -addext subjectAltName=DNS:root.test,DNS:s3.test -addext basicConstraints=CA:false
    cat ca.crt '${kubernetes.caFile}' > bundle.pem`;
  execFileSync('sh', ['-ec', script], { cwd: kubernetes.directory, stdio: 'pipe' });
  const tls = { cert: readFileSync(path('tls.crt')), key: readFileSync(path('tls.key')) };
  createTlsServer(tls, relayTo(bucket.options.endpoint)).listen(443, NODE_ADDRESS);
  createTlsServer(tls, relayTo(`http://${ROOT}:7208`)).listen(7_200, NODE_ADDRESS);
  createServer(relayTo(kubernetes.url)).listen(API_PORT, NODE_ADDRESS);
  createServer({ allowHalfOpen: true }, (socket) => socket.on('error', () => {}).pipe(socket)).listen(7, NODE_ADDRESS);
  const { accessKeyId, secretAccessKey } = bucket.credentials;
  writeFileSync(
    path('credentials'),
    `[default]\naws_access_key_id=${accessKeyId}\naws_secret_access_key=${secretAccessKey}\n`,
  );
  await kubectl('label namespace default pod-security.kubernetes.io/enforce=restricted');
  await kubectl(`create configmap private-ca --from-file=${path('bundle.pem')}`);
  await kubectl(`create configmap kube-root-ca.crt --from-file=ca.crt=${kubernetes.caFile}`);
  await kubectl(`create secret tls web --cert=${path('tls.crt')} --key=${path('tls.key')}`);
  await kubectl(`create secret generic s3 --from-file=${path('credentials')}`);
  // The issuer of a managed cluster is public.
  await kubectl(
    'create clusterrolebinding issuer --clusterrole=system:service-account-issuer-discovery --group=system:unauthenticated',
  );
  await assert.rejects(kubectl('run unrestricted --image=none'), /violates PodSecurity "restricted/);
}

async function install(release: string, chart: string, values: object): Promise<void> {
  writeFileSync(path('values.json'), JSON.stringify(values));
  await kubernetes.helm('install', release, join(REPOSITORY, 'deploy', 'charts', chart), '-f', path('values.json'));
}

/** Creates the first pod of a StatefulSet. Like OpenShift, it assigns the IDs that are missing, and accepts no others. */
async function createPod(statefulSet: string, address: string): Promise<Pod> {
  const { metadata, spec } = JSON.parse(await kubectl(`get statefulset ${statefulSet} -o=json`)).spec.template;
  for (const field of ['runAsUser', 'fsGroup']) assert.equal((spec.securityContext[field] ??= USER_ID), USER_ID);
  const name = `${statefulSet}-0`;
  spec.volumes.push({ name: 'data', persistentVolumeClaim: { claimName: `data-${name}` } });
  const pod = { apiVersion: 'v1', kind: 'Pod', metadata: { ...metadata, name, namespace: 'default' }, spec };
  await kubernetes.apply(pod);
  if (address === ROOT)
    await eventually(
      'a join token',
      async () => (await kubectl('get secret xylem-join -o=jsonpath={.data}')).includes(name),
      { retryErrors: true },
    );
  await runner.prepare(pod, address);
  return pod;
}

/** Starts a container, and returns a function that stops it and expects a clean exit. */
function start(pod: Pod, container: string): () => Promise<void> {
  const child = runner.run(pod, container);
  for (const output of [child.stdout, child.stderr]) output.on('data', (data) => process.stdout.write(data));
  const exit = once(child, 'exit');
  return async () => {
    child.kill();
    assert.deepEqual(await exit, [0, null]);
  };
}

async function runAdminCommand(registry: Pod, command: string, input: string): Promise<string> {
  const child = runner.run(registry, 'admin', command.split(' '));
  child.stdin.end(input);
  const [out, err] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')]);
  assert.equal(child.exitCode, 0, `xylem ${command}: ${out}${err}`);
  return out;
}

async function runScenario(): Promise<void> {
  execFileSync('ip', ['link', 'set', 'lo', 'up']);
  const bucket = await S3Mock.start();
  await startCluster(bucket);
  await install('xylem', 'xylem', {
    address: 'root.test:7200',
    openshift: true,
    caBundle,
    policy: { rules: [{ name: 'all', allow: ['everyone'], sites: ['*'], nodes: ['*'] }] },
    ingress: { enabled: true, balancers: [`${NODE_ADDRESS}/32`] },
    webCertificate: { secretName: 'web' },
    objectStorage: { bucket: 'xylem', endpoint: 'https://s3.test', credentialsFile: '/mnt/s3/credentials' },
    extraVolumes: [{ name: 's3', secret: { secretName: 's3' } }],
    extraVolumeMounts: [{ name: 's3', mountPath: '/mnt/s3', readOnly: true }],
  });
  const registry = await createPod('xylem-registry', REGISTRY);
  const stopRegistry = start(registry, 'registry');
  start(registry, 'admin');
  await untilReady(REGISTRY);
  const root = await createPod('xylem-root', ROOT);
  const stopRoot = start(root, 'root-proxy');
  await untilReady(ROOT);
  const browser = connectTls({
    host: ROOT,
    port: 7_200,
    servername: 'root.test',
    ca: readFileSync(path('ca.crt')),
    ALPNProtocols: ['http/1.1'],
  });
  await once(browser, 'secureConnect');
  browser.destroy();

  const administer = (command: string, input = ''): Promise<string> => runAdminCommand(registry, command, input);
  const rule = `--site berlin --issuer ${ISSUER} --claim sub=system:serviceaccount:default:berlin`;
  const { pin } = JSON.parse(await administer(`workload-rules add pods ${rule} --json`));
  await install('berlin', 'xylem-agent', {
    leaf: 'berlin',
    root: 'root.test:7200',
    nodes: [{ name: 'echo', ports: [{ port: 7, address: `${NODE_ADDRESS}:7` }] }],
    idToken: { pin },
    caBundle,
    podSecurityContext: { runAsUser: USER_ID, runAsGroup: USER_ID, fsGroup: USER_ID },
  });
  const agent = await createPod('berlin', AGENT);
  const stopAgent = start(agent, 'agent');
  await untilReady(AGENT);
  const suggested = (await kubernetes.helm('get', 'notes', 'xylem')).match(/(?<=^ +xa )[^#\n]+/gm) ?? [];
  assert.equal(suggested.length, 3);
  for (const command of suggested) await administer(command.trim());
  assert.match(await administer('status'), /berlin/);
  assert.equal(await administer('connect echo.berlin:7', 'hello'), 'hello');

  for (const stop of [stopAgent, stopRoot, stopRegistry]) await stop();
  for (const { metadata } of [registry, root])
    assert.match([...bucket.objects.keys()].join('\n'), new RegExp(`audit/.*${metadata.name}`));
  for (const [pod, container, address] of [
    [registry, 'registry', REGISTRY],
    [root, 'root-proxy', ROOT],
    [agent, 'agent', AGENT],
  ] as const) {
    start(pod, container);
    await untilReady(address);
  }
  assert.equal(await administer('connect echo.berlin:7', 'again'), 'again');
}

if (process.argv.includes('--in-namespaces')) {
  try {
    await runScenario();
  } finally {
    await kubernetes?.close();
  }
  process.exit(0);
}

test('both charts run with an arbitrary user ID and private CAs', { timeout: 580_000 }, async ({ signal }) => {
  await KubernetesServer.installPrograms();
  const namespaces = ['--net', '--pid', '--mount-proc', '--kill-child'];
  const scenario = [
    join(REPOSITORY, 'tools', 'as-shipped.ts'),
    relative(REPOSITORY, import.meta.filename),
    '--in-namespaces',
  ];
  const env = Object.fromEntries(Object.entries(childEnvironment()).filter(([name]) => !/_proxy$/i.test(name)));
  const child = spawn('unshare', [...namespaces, process.execPath, ...scenario], {
    env,
    signal,
    killSignal: 'SIGKILL',
  });
  const [log, errors] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')]);
  assert.equal(child.exitCode, 0, `${log.slice(-6_000)}${errors}`);
});

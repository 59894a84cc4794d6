/** Runs the real kubectl through Xylem against a real API server, with only the RBAC rules of the agent chart. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { copyFileSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, before, test } from 'node:test';
import { connect as connectTls } from 'node:tls';
import { KubernetesServer, REPOSITORY, childEnvironment, openConnect } from '@xylem/harness';
import { assembleRecording } from '@xylem/recordings';
import { EVENT } from '@xylem/service';
import { LONG_WAIT_MS, WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';
import { parse, stringify } from 'yaml';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import type { JoinedProxy, XylemResult } from '@xylem/e2e-kit/joined-deployment';
import { startPathGateway } from './path-gateway.ts';
import { startStandInKubelet } from './stand-in-kubelet.ts';
import type { StandInKubelet } from './stand-in-kubelet.ts';

const CHART = join(REPOSITORY, 'deploy', 'charts', 'xylem-agent');
const WILDCARD = { name: 'all', allow: ['everyone'], leaves: ['*'], nodes: ['*'] };
const AGENT = 'berlin/a1';

let deployment: JoinedDeployment;
let cluster: KubernetesServer;
let kubelet: StandInKubelet;
/** The user connects to `entry`, and the agent to `other`. */
let entry: JoinedProxy;
let other: JoinedProxy;
let kubeconfig: string;
/** The agent's `kubernetes` configuration. */
let kubernetes: object;

function policy(...kubernetesGroups: readonly string[]): string {
  const rule = { name: 'kubernetes', allow: ['tester'], leaves: ['berlin'], kubernetesGroups };
  return stringify({ rules: kubernetesGroups.length === 0 ? [WILDCARD] : [WILDCARD, rule] });
}

function xylem(...args: readonly string[]): Promise<XylemResult> {
  const roots = [entry, other].flatMap(({ addresses }) => ['--root', addresses.public]);
  return deployment.xylem([...args, ...roots, '--identity-dir', deployment.userDir]);
}

function startKubectl(...args: readonly string[]) {
  return startProgram(cluster.kubectlPath, args);
}

function startProgram(program: string, args: readonly string[], more: object = {}) {
  const env = { ...childEnvironment(), HOME: deployment.directory, KUBECONFIG: kubeconfig, ...more };
  const child = spawn(program, args, { env, timeout: 10 * WAIT_MS });
  const closed = once(child, 'close');
  const output = { out: '', err: '' };
  child.stdout.setEncoding('utf8').on('data', (chunk: string) => (output.out += chunk));
  child.stderr.setEncoding('utf8').on('data', (chunk: string) => (output.err += chunk));
  const waitFor = async (pattern: RegExp): Promise<RegExpExecArray> => {
    for (;;) {
      const match = pattern.exec(output.out);
      if (match !== null) return match;
      assert.equal(child.exitCode ?? child.signalCode, null, `${output.out}${output.err}`);
      await Promise.race([once(child.stdout, 'data'), closed]);
    }
  };
  return { child, closed, output, waitFor };
}

async function kubectl(...args: readonly string[]): Promise<string> {
  const { child, closed, output } = startKubectl(...args);
  await closed;
  return `${child.exitCode} ${output.out}${output.err}`;
}

/** Sets the policy, and returns the output of `kubectl auth whoami` once it matches. */
async function changeGroups(groups: readonly string[], expected: RegExp): Promise<void> {
  // One test kills a root proxy, which then confirms no change.
  const set = await deployment.xylem(
    ['policy', 'set', '-', '--allow-partial', ...deployment.adminFlags],
    policy(...groups),
  );
  assert.equal(set.status, 0, set.err);
  await eventually(() => kubectl('auth', 'whoami'), expected, LONG_WAIT);
}

/** Waits for a line in the audit files of the given services. */
async function findAuditLine(pattern: RegExp, services: readonly string[] = ['berlin-a1']): Promise<RegExpExecArray> {
  const read = (service: string): string => readFileSync(join(deployment.directory, `${service}.audit`), 'utf8');
  return eventually(() => services.map(read).join(''), pattern, LONG_WAIT);
}

async function startCluster(): Promise<object> {
  const auditPolicy = join(deployment.directory, 'audit-policy.yaml');
  const rules = [{ level: 'Metadata', users: ['system:serviceaccount:edge:berlin'] }];
  writeFileSync(auditPolicy, stringify({ apiVersion: 'audit.k8s.io/v1', kind: 'Policy', rules }));
  const flags = { 'audit-policy-file': auditPolicy, 'audit-log-path': join(deployment.directory, 'cluster.audit') };
  cluster = await KubernetesServer.start({ flags });
  kubelet = await startStandInKubelet();
  const status = {
    addresses: [{ type: 'InternalIP', address: '127.0.0.1' }],
    daemonEndpoints: { kubeletEndpoint: { Port: kubelet.port } },
  };
  const rbac = { apiVersion: 'rbac.authorization.k8s.io/v1', metadata: { namespace: 'shop', name: 'developers' } };
  const resources = ['pods', 'pods/log', 'pods/exec', 'pods/attach', 'pods/portforward', 'configmaps'];
  const spec = { nodeName: 'n1', containers: [{ name: 'app', image: 'none', stdin: true }] };
  await cluster.apply(
    ...['edge', 'shop'].map((name) => ({ apiVersion: 'v1', kind: 'Namespace', metadata: { name } })),
    { apiVersion: 'v1', kind: 'Node', metadata: { name: 'n1' }, status },
    { apiVersion: 'v1', kind: 'Pod', metadata: { namespace: 'shop', name: 'web' }, spec },
    { ...rbac, kind: 'Role', rules: [{ apiGroups: [''], resources, verbs: ['*'] }] },
    {
      ...rbac,
      kind: 'RoleBinding',
      roleRef: { kind: 'Role', name: 'developers' },
      subjects: [{ kind: 'Group', name: 'developers' }],
    },
  );
  const running = ['--subresource=status', '--patch={"status":{"phase":"Running"}}'];
  await cluster.kubectl('patch', '--namespace=shop', 'pod/web', ...running);
  const values = '--set=leaf=berlin,root=root.invalid:443,kubectl.enabled=true,kubectl.groups={developers,auditors}';
  await cluster.helm('install', 'berlin', CHART, '--namespace=edge', values);
  const read = (kind: string, path: string): Promise<string> =>
    cluster.kubectl('get', kind, 'berlin', '--namespace=edge', `-o=jsonpath={${path}}`);
  const config = parse(await read('configmap', '.data.leaf-agent\\.yaml')) as { kubernetes: object };
  assert.equal(await read('statefulset', '.spec.template.spec.automountServiceAccountToken'), 'true');
  const account = await read('statefulset', '.spec.template.spec.serviceAccountName');
  return {
    ...config.kubernetes,
    server: cluster.url,
    serviceAccountDir: await cluster.mountServiceAccount('edge', account),
  };
}

async function startRootCluster(): Promise<void> {
  await deployment.startRegistry();
  entry = await deployment.startProxy('p1');
  other = await deployment.startProxy('p2');
  await deployment.joinAgent('berlin', 'a1', other.addresses.public);
}

before(async () => {
  deployment = await JoinedDeployment.create({
    certificateTtlMs: 3_600_000,
    policy: policy('developers'),
    isAudited: true,
  });
  [kubernetes] = await Promise.all([startCluster(), startRootCluster()]);
  await deployment.startAgent('berlin', 'a1', other.addresses.public, { keys: { kubernetes } });
  const { recorder } = deployment;
  await recorder.until('both claims', () => recorder.events(EVENT.claimRecorded, AGENT)[1], LONG_WAIT_MS);
  mkdirSync(join(deployment.directory, '.kube'));
  kubeconfig = join(deployment.directory, '.kube', 'config');
  copyFileSync(cluster.kubeconfig, kubeconfig);
  // The tunnel of `entry` is relayed, so on a busy machine the client would measure a shorter path and leave `entry`.
  const paths = [['berlin', { measuredAtMs: Date.now() + 540_000 }]];
  writeFileSync(join(deployment.userDir, 'paths.json'), JSON.stringify(paths));
  const added = await xylem('kubeconfig', 'berlin', '--namespace', 'shop', '--kubeconfig', kubeconfig);
  assert.match(added.out, /^added context xylem-berlin/, added.err);
});

after(async () => {
  kubelet.close();
  await Promise.all([deployment.close(), cluster.close()]);
});

test('kubectl acts as the Xylem user, and the other contexts keep working', async () => {
  // These commands race to start the helper.
  for (const output of await Promise.all([kubectl('auth', 'whoami'), kubectl('auth', 'whoami')]))
    assert.match(output, /^0 .*\nUsername +xylem:tester\nGroups +\[developers system:authenticated\]\n$/);
  assert.match(await kubectl('--context=test', 'auth', 'whoami'), /Username +admin/);
  assert.match((await xylem('kubeconfig', 'berlim')).err, /offers you no Kubernetes cluster.*did you mean berlin/);
});

test("the cluster's RBAC decides, and both audit logs name the user", async () => {
  assert.match(await kubectl('get', 'pods'), /^0 NAME.*\nweb /);
  assert.match(await kubectl('get', 'secrets'), /^1 .*User "xylem:tester" cannot list resource "secrets"/);
  const [, id = ''] = await findAuditLine(
    /kubernetes\.request.*user\/tester.*denied.*shop\/secrets.*"auditId":"([^"]+)"/,
  );
  await findAuditLine(new RegExp(`kubernetes\\.request.*user/tester.*"auditId":"${id}"`), ['p1', 'p2']);
  await findAuditLine(new RegExp(`"auditID":"${id}".*"impersonatedUser":\\{"username":"xylem:tester"`), ['cluster']);
});

test('A87: kubectl --as is refused, and a token of its own changes nothing', async () => {
  const forged = await kubectl('get', '--raw=/api/v1/secrets', '--as=admin', '--as-group=system:masters');
  assert.match(forged, /^1 .*impersonation is not allowed through Xylem/);
  const { users } = parse(readFileSync(cluster.kubeconfig, 'utf8')) as { users: [{ user: { token: string } }] };
  const { port, cert, key } = readEndpoint();
  const socket = connectTls({ host: '127.0.0.1', port, ca: cert, cert, key });
  const headers = `Host: a\r\nAuthorization: Bearer ${users[0].user.token}\r\nConnection: close\r\n`;
  socket.write(`GET /api/v1/secrets HTTP/1.1\r\n${headers}\r\n`);
  assert.match(await text(socket), /^HTTP\/1.1 403[^]*xylem:tester/);
});

function readEndpoint(): { readonly port: number; readonly cert: string; readonly key: string } {
  const file = join(deployment.userDir, 'kubernetes', 'berlin.json');
  return JSON.parse(readFileSync(file, 'utf8')) as ReturnType<typeof readEndpoint>;
}

test('A88: neither an unsealed connection nor a local client without the certificate gets in', async () => {
  await assert.rejects(openConnect(entry.addresses.public, 'xylem-kubernetes.berlin:443'), /403/);
  const { port, cert } = readEndpoint();
  const socket = connectTls({ host: '127.0.0.1', port, ca: cert });
  socket.write('GET /api HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n');
  assert.equal(await text(socket).catch(() => ''), '');
});

test('logs, exec and port-forward reach the kubelet', async (t) => {
  assert.equal(await kubectl('logs', 'web'), '0 first line\n');
  const logs = startKubectl('logs', '--follow', 'web');
  t.after(() => logs.child.kill());
  await logs.waitFor(/first line/);
  kubelet.log('second line');
  await logs.waitFor(/second line/);

  const payload = randomBytes(500_000).toString('hex');
  const exec = startKubectl('exec', '--stdin', 'web', '--', 'cat');
  exec.child.stdin.end(payload);
  await exec.closed;
  assert.equal(exec.child.exitCode, 0, exec.output.err);
  assert.ok(exec.output.out === payload, `received ${exec.output.out.length} characters`);

  const forward = startKubectl('port-forward', '--address=127.0.0.1', 'web', ':80');
  t.after(() => forward.child.kill());
  const [, port] = await forward.waitFor(/127\.0\.0\.1:(\d+) /);
  assert.ok((await text(connect(Number(port), '127.0.0.1').end(payload))) === payload);
});

/** Records the API server, and waits until `kubectl exec` without a terminal shows that the agent knows it. */
async function setRecordRule(channels: readonly string[], expected: RegExp): Promise<void> {
  const record = { name: 'recorded', record: ['everyone'], leaves: ['berlin'], nodes: ['xylem-kubernetes'] };
  const rules = [...parse(policy('developers')).rules, { ...record, channels }];
  const set = await deployment.xylem(['policy', 'set', '-', ...deployment.adminFlags], stringify({ rules }));
  assert.equal(set.status, 0, set.err);
  const exec = async (): Promise<string> => {
    const { child, closed, output } = startKubectl('exec', '-i', 'web', '--', 'cat');
    child.stdin.on('error', () => undefined).end();
    await closed;
    return output.err;
  };
  await eventually(exec, expected, LONG_WAIT);
}

/** Waits for the finished recording that the audit event of a command names, and returns its events as text. */
async function playRecording(query: string): Promise<string> {
  const [line] = await findAuditLine(new RegExp(`^.*kubernetes\\.request.*${query}.*"status":101.*$`, 'm'));
  const id: string = JSON.parse(line).details.recording;
  await findAuditLine(new RegExp(`recording\\.started.*"recording":"${id}"`), ['p1', 'p2']);
  const options = { id, domain: 'xylem.internal', trust: readFileSync(join(deployment.userDir, 'ca.pem'), 'utf8') };
  return eventually(`recording ${id} to finish`, async () => {
    const parts = readdirSync(deployment.directory, { recursive: true, encoding: 'utf8' })
      .filter((name) => name.endsWith('.cast'))
      .map((name) => readFileSync(join(deployment.directory, name), 'utf8'))
      .filter((part) => part.includes(`"partOf":"${id}"`));
    const { events, problems, isFinished } = await assembleRecording(parts, { ...options, identities: [] });
    if (!isFinished) return undefined;
    assert.deepEqual(problems, []);
    return events.map(([, code, data]) => `${code} ${data}`).join('\n');
  });
}

test('a record rule records exec and attach, over WebSocket and SPDY', async (t) => {
  t.after(() => changeGroups(['developers'], /developers/));
  await setRecordRule(['terminal'], /does not admit commands.*use kubectl with -it.*channels: \[terminal, command\]/);
  assert.match(await kubectl('get', 'pods'), /^0 NAME.*\nweb /);
  assert.match(await kubectl('port-forward', '--address=127.0.0.1', 'web', ':80'), /^1 [^]*does not admit forwards/);
  assert.match(await kubectl('get', '--raw=/api/v1/nodes/n1/proxy/run/shop/web/app'), /could run commands unrecorded/);
  await setRecordRule(['terminal', 'command'], /^xylem: this session is recorded\n$/);
  for (const transport of ['websocket', 'spdy']) {
    const env = { KUBECTL_REMOTE_COMMAND_WEBSOCKETS: String(transport === 'websocket') };
    const payload = randomBytes(500_000).toString('hex');
    const exec = startProgram(cluster.kubectlPath, ['exec', '-i', 'web', '--', `cat-${transport}`], env);
    exec.child.stdin.end(payload);
    await exec.closed;
    assert.deepEqual([exec.child.exitCode, exec.output.err], [0, 'xylem: this session is recorded\n']);
    assert.ok(exec.output.out === payload, `received ${exec.output.out.length} characters`);
    assert.match(await playRecording(`cat-${transport}`), /input 1000000 bytes, output/);

    const command = `stty cols 101 rows 31; ${cluster.kubectlPath} exec -it web -- sh-${transport}`;
    const shell = startProgram('script', ['--quiet', '--return', '--command', command, '/dev/null'], env);
    shell.child.stdin.write('hello\n');
    await shell.waitFor(/xylem: this session is recorded\r\nhello/);
    shell.child.stdin.write('exit 3\n');
    await shell.closed;
    assert.equal(shell.child.exitCode, 3, shell.output.out);
    const played = await playRecording(`sh-${transport}`);
    for (const expected of [
      /\$ kubectl exec -n shop web -c app -i -t -- sh-/,
      /^r 101x31$/m,
      /^o hello/m,
      /"status":3/,
    ])
      assert.match(played, expected);
  }
  const attach = startKubectl('attach', '-i', 'web');
  attach.child.stdin.end('exit 3');
  await attach.closed;
  assert.match(
    await playRecording('/attach'),
    /\$ kubectl attach -n shop web -c app -i[^]*exit status 3, input 6 bytes/,
  );
});

test('discovery, kubectl and exec work with a path in kubernetes.server', async (t) => {
  const gateway = await startPathGateway(cluster);
  t.after(gateway.close);
  t.after(() => changeGroups(['developers'], /developers/));
  const addService = (name: string): Promise<void> => {
    const metadata = { namespace: 'edge', name, annotations: { 'xylem/expose': 'true' } };
    return cluster.apply({ apiVersion: 'v1', kind: 'Service', metadata, spec: { ports: [{ port: 80 }] } });
  };
  const setRules = async (...rules: readonly object[]): Promise<void> => {
    const set = await deployment.xylem(['policy', 'set', '-', ...deployment.adminFlags], stringify({ rules }));
    assert.equal(set.status, 0, set.err);
  };
  await cluster.kubectl('create', 'role', 'discover', '-n=edge', '--verb=list,watch', '--resource=services');
  await cluster.kubectl(
    'create',
    'rolebinding',
    'discover',
    '-n=edge',
    '--role=discover',
    '--serviceaccount=edge:berlin',
  );
  await addService('listed');
  const allow = { name: 'kubernetes', allow: ['tester'], leaves: ['ranch'], kubernetesGroups: ['developers'] };
  await setRules(WILDCARD, allow);
  await deployment.joinAgent('ranch', 'a1', other.addresses.public);
  const keys = { kubernetes: { ...kubernetes, server: gateway.url }, discover: { kubernetes: { enabled: true } } };
  await deployment.startAgent('ranch', 'a1', other.addresses.public, { keys });
  await eventually(async () => (await xylem('ls')).out, /listed-edge/, LONG_WAIT);
  await addService('watched');
  await eventually(async () => (await xylem('ls')).out, /watched-edge/, LONG_WAIT);

  const file = join(deployment.directory, '.kube', 'ranch');
  assert.equal((await xylem('kubeconfig', 'ranch', '--namespace', 'shop', '--kubeconfig', file)).status, 0);
  const flags = ['--kubeconfig', file, '--context=xylem-ranch'];
  assert.match(await kubectl(...flags, 'get', 'pods'), /^0 NAME.*\nweb /);
  const exec = async (usesWebSocket: boolean): Promise<string> => {
    const env = { KUBECTL_REMOTE_COMMAND_WEBSOCKETS: String(usesWebSocket) };
    const { child, closed, output } = startProgram(
      cluster.kubectlPath,
      [...flags, 'exec', '-i', 'web', '--', 'cat'],
      env,
    );
    child.stdin.on('error', () => undefined).end('hello');
    await closed;
    return `${child.exitCode} ${output.err}${output.out}`;
  };
  for (const usesWebSocket of [true, false]) assert.equal(await exec(usesWebSocket), '0 hello');
  const record = { name: 'recorded', record: ['everyone'], leaves: ['ranch'], nodes: ['xylem-kubernetes:443'] };
  await setRules(allow, { ...record, channels: ['terminal', 'command'] });
  for (const usesWebSocket of [true, false])
    await eventually(() => exec(usesWebSocket), /^0 xylem: this session is recorded\nhello$/, LONG_WAIT);
});

test('a watch outlives a killed root proxy', async (t) => {
  // Unlike `get --watch`, a raw request is never retried, so the same response must continue.
  const watch = startKubectl('get', '--raw=/api/v1/namespaces/shop/configmaps?watch=1&resourceVersion=0');
  t.after(() => watch.child.kill());
  assert.match(await kubectl('create', 'configmap', 'before'), /^0 /);
  await watch.waitFor(/"name":"before"/);
  const [, session] = await findAuditLine(/kubernetes\.request(?=.*configmaps.*watch=1).*("session":"[^"]+")/);
  const [, used] = await findAuditLine(new RegExp(`dial\\.allowed(?=.*${session}).*proxy/(p\\d)`));
  assert.equal(used, 'p1');
  entry.service.kill('SIGKILL');
  await entry.service.exited;
  await cluster.kubectl('create', '--namespace=shop', 'configmap', 'after');
  await watch.waitFor(/"name":"after"/);
  await findAuditLine(/dial\.allowed.*proxy\/p2.*resumed/);
});

test("A88: a wildcard rule grants nothing, and the chart's role allows only its groups", async () => {
  const watch = startKubectl('get', '--raw=/api/v1/namespaces/shop/configmaps?watch=1&resourceVersion=0');
  await watch.waitFor(/"name":"before"/);
  await changeGroups(['auditors'], /\[auditors system:authenticated\]/);
  await watch.closed;
  await changeGroups([], /xylem-kubernetes.berlin:443 is not accessible to you/);
  await changeGroups(['operators'], /^1 .*(?:cannot impersonate|selfsubjectreviews)/);
  assert.match(await kubectl('get', '--raw=/api'), /groups "operators" is forbidden.*cannot impersonate/);
  const asAgent = ['--as=system:serviceaccount:edge:berlin', 'auth', 'can-i', 'impersonate'];
  for (const resource of ['groups/system:masters', 'serviceaccounts'])
    await assert.rejects(cluster.kubectl(...asAgent, resource), { stdout: 'no\n' });
  await changeGroups(['developers'], /\[developers system:authenticated\]/);
});

test('a taken port and a missing login are reported with a remedy', async (t) => {
  const { port } = readEndpoint();
  const certificate = join(deployment.userDir, 'cert.pem');
  const saved = readFileSync(certificate);
  rmSync(certificate);
  assert.match(await kubectl('get', '--raw=/api'), /^1 xylem: you are not logged in.*xylem login/);
  // The port becomes free when the helper notices the logout.
  const squatter = createServer((socket) => socket.destroy());
  t.after(() => squatter.close());
  const listen = (): Promise<boolean> =>
    once(squatter.listen(port, '127.0.0.1'), 'listening').then(Boolean, () => false);
  await eventually(listen, LONG_WAIT);
  writeFileSync(certificate, saved, { mode: 0o600 });
  assert.match(await kubectl('get', '--raw=/api'), /^1 .*cannot listen on port.*xylem kubeconfig berlin/);
  assert.equal((await xylem('kubeconfig', 'berlin', '--kubeconfig', kubeconfig)).status, 0);
  assert.match(await kubectl('get', 'pods'), /^0 NAME.*\nweb /);
  assert.equal((await xylem('kubeconfig', 'berlin', '--remove', '--kubeconfig', kubeconfig)).status, 0);
  assert.equal(await kubectl('config', 'get-contexts', '--output=name'), '0 test\n');
});

/** Tests that a forward through a node's SSH server obeys deny, record, seal and mfa rules, and is audited. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import type { AddressInfo, Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import type { TestContext } from 'node:test';
import { promisify } from 'node:util';
import { startSshd } from '@xylem/testkit';
import type { SshdProcess } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import ssh2 from 'ssh2';
import { runScript, SSH_ACCOUNT, SSH_POLICY, SshDeployment } from '../testing/ssh-deployment.ts';

const directory = mkdtempSync(join(tmpdir(), 'xylem-ssh-'));
const path = join(directory, 'echo');
let sshd: SshdProcess;
let closed: SshdProcess;
let services: Server[];
let port: number;
let policy: string;
let deployment: SshDeployment;

before(async () => {
  const x11 = ['X11Forwarding yes', 'XAuthLocation /bin/true', 'AddressFamily inet'];
  [sshd, closed] = await Promise.all([
    startSshd({ config: x11, hasSecondPort: true }),
    startSshd({ config: ['AllowTcpForwarding no'] }),
  ]);
  services = [{ host: '127.0.0.1', port: 0 }, { path }].map((address) =>
    createServer((socket) => socket.on('error', () => undefined).pipe(socket)).listen(address),
  );
  await Promise.all(services.map((service) => once(service, 'listening')));
  port = (services[0]?.address() as AddressInfo | undefined)?.port ?? 0;
  policy = `${SSH_POLICY}
  - { name: no-database, deny: [everyone], leaves: ['*'], nodes: ['db:${port}'] }
  - { name: watched, record: [everyone], leaves: ['*'], nodes: ['vault:80', 'second:${port}'] }
  - { name: factor, allow: [everyone], leaves: ['*'], nodes: ['guarded:${port}'], mfa: 10m }
  - { name: private, seal: [everyone], leaves: ['*'], nodes: ['sealed:${port}'] }
  - { name: lan, allow: [bob], leaves: [berlin], networks: ['*.corp'] }
`;
  const vault = { ...sshd, address: sshd.secondAddress };
  const nodes = { web: sshd, db: sshd, vault, second: sshd, guarded: sshd, sealed: sshd, closed };
  deployment = await SshDeployment.start(nodes, policy);
});
after(async () => {
  await deployment.world.close();
  for (const service of services) service.close();
  await Promise.all([sshd.dispose(), closed.dispose()]);
  rmSync(directory, { recursive: true });
});

function logIn(t: TestContext, node: string): Promise<ssh2.Client> {
  return logInAs(t, `${SSH_ACCOUNT}@${node}.berlin:80`);
}

async function logInAs(t: TestContext, username: string): Promise<ssh2.Client> {
  const client = new ssh2.Client().on('error', () => undefined);
  t.after(() => client.destroy());
  const privateKey = readFileSync(join(deployment.directory, 'key'));
  await once(
    client.connect({ host: '127.0.0.1', port: deployment.port, username, privateKey, strictVendor: false }),
    'ready',
  );
  return client;
}

function forward(client: ssh2.Client, host: string, to: number): Promise<ssh2.ClientChannel> {
  return promisify(client.forwardOut.bind(client))('', 0, host, to);
}

function forwardSocket(client: ssh2.Client): Promise<ssh2.ClientChannel> {
  return promisify(client.openssh_forwardOutStreamLocal.bind(client))(path);
}

test('a loopback port needs no allow rule and is audited, and other hosts are refused', async (t) => {
  const client = await logIn(t, 'web');
  const channel = await forward(client, 'localhost', port);
  channel.write('hello');
  assert.equal(String(await once(channel, 'data')), 'hello');
  await deployment.audited(new RegExp(`user\\.ssh-forward.*user/alice.*web\\.berlin:80.*done.*localhost:${port}`));
  await assert.rejects(forward(client, 'not-a-node', port), /forwards only to localhost and to <node>\.<site>/);
});

test('a name with more than two labels is a target only if a networks rule covers it', async (t) => {
  const client = await logIn(t, 'web');
  for (const host of ['www.example.com', 'git.corp.tokyo'])
    await assert.rejects(forward(client, host, port), /forwards only to localhost and to <node>\.<site>/);
  await assert.rejects(forward(client, 'git.corp.berlin', port), /alice.*git\.corp\.berlin/);
  for (const username of ['john.q.doe', 'alice@mail.example.com'])
    await assert.rejects(forward(await logInAs(t, username), 'localhost', port), /no node specified/);
  await assert.rejects(forward(await logIn(t, 'git.corp'), 'localhost', port), /alice.*git\.corp\.berlin/);
});

test('a deny rule covers every spelling of the port, Unix sockets and remote forwards', async (t) => {
  const client = await logIn(t, 'db');
  for (const host of ['localhost', 'LOCALHOST', '127.0.0.1', '::1'])
    await assert.rejects(forward(client, host, port), /rule no-database denies port \d+ of db\.berlin/);
  await assert.rejects(forward(client, 'localhost', port + 65_536), /invalid port/);
  await assert.rejects(forwardSocket(client), /rule no-database denies a port of db\.berlin/);
  await assert.rejects(promisify(client.forwardIn.bind(client))('localhost', port));
  await deployment.audited(/user\.ssh-forward.*db\.berlin:80.*denied.*"type":"remote".*no-database/);
});

test('a port that must be recorded is not reachable from an unrecorded login', async (t) => {
  await assert.rejects(forward(await logIn(t, 'second'), 'localhost', port), /rule watched requires recording/);
});

for (const [node, requirement, denial] of [
  ['guarded', 'a second factor', /rule factor requires second-factor verification within the last 10m/],
  ['sealed', 'sealing', /rule private /],
] as const) {
  test(`a rule that requires ${requirement} covers local, Unix socket and remote forwards`, async (t) => {
    const client = await logIn(t, node);
    await assert.rejects(forward(client, 'localhost', port), denial);
    await assert.rejects(forwardSocket(client), denial);
    await assert.rejects(promisify(client.forwardIn.bind(client))('localhost', port));
    await deployment.audited(new RegExp(`${node}\\.berlin:80.*denied.*"type":"remote".*${denial.source}`));
    const other = await forward(client, 'localhost', Number(sshd.address.split(':')[1]));
    assert.match(String(await once(other, 'data')), /^SSH-2\.0-OpenSSH/);
  });
}

test('a new mfa rule refuses new connections through a forward, and leaves open ones alone', async (t) => {
  const client = await logIn(t, 'web');
  const channel = await forward(client, 'localhost', port);
  t.after(() => deployment.setPolicy(policy));
  await deployment.setPolicy(policy.replace('guarded:', 'web:'));
  await assert.rejects(forward(client, 'localhost', port), /rule factor requires second-factor verification/);
  channel.write('hello');
  assert.equal(String(await once(channel, 'data')), 'hello');
});

test('a recorded node allows terminals, and no forward or subsystem', async (t) => {
  const client = await logIn(t, 'vault');
  await assert.rejects(forward(client, 'localhost', port), /are recorded, .* channels: \[terminal, forward\]/);
  await assert.rejects(forwardSocket(client), /are recorded/);
  await assert.rejects(promisify(client.forwardIn.bind(client))('localhost', 0));
  const node = deployment.destination('vault');
  const script = `ssh-agent ssh -tt -A -Y -o XAuthLocation=/bin/true ${node} 'echo "[$SSH_AUTH_SOCK$DISPLAY]"'`;
  const session = await runScript(script, { DISPLAY: path });
  assert.deepEqual([session.status, session.out], [0, '[]\r\n'], JSON.stringify(session));
  for (const type of ['local', 'local-socket', 'remote', 'agent', 'x11'])
    await deployment.audited(new RegExp(`user\\.ssh-forward.*vault\\.berlin:80.*denied.*"type":"${type}"`));
  const recordings = join(deployment.directory, 'recordings-p1');
  // A terminal writes a line and its end separately, so they may be recorded as two events.
  const readOutput = (file: string): readonly string[] =>
    readFileSync(join(recordings, file), 'utf8').match(/(?<=,"o",").*(?="\]$)/gm) ?? [];
  await eventually('the output is recorded', () =>
    readdirSync(recordings)
      .filter((file) => file.endsWith('.cast'))
      .flatMap(readOutput)
      .join('')
      .includes('[]\\r\\n'),
  );
  for (const command of [`${node} true`, `-tt -s ${node} sftp`]) {
    const { status, err } = await runScript(`ssh ${command}`);
    assert.equal(status, 255);
    assert.match(err, /are recorded, .* channels: \[terminal, (command|files)\]/);
  }
});

test('a loopback forward that sshd refuses falls back to the port that the agent offers', async (t) => {
  const client = await logIn(t, 'closed');
  assert.match(String(await once(await forward(client, 'localhost', 80), 'data')), /^SSH-2\.0-OpenSSH/);
  await assert.rejects(forward(client, 'localhost', port), /open failed/);
});

test('X11 connections on the node reach the client', async (t) => {
  const client = await logIn(t, 'web');
  client.on('x11', (_origin, accept) => accept().end('from the display'));
  const run = promisify<string, ssh2.ExecOptions, ssh2.ClientChannel>(client.exec.bind(client));
  const [display] = await once(await run('echo $DISPLAY; cat', { x11: true }), 'data');
  const socket = connect(6_000 + Number(/:(\d+)/.exec(String(display))?.[1]), '127.0.0.1');
  t.after(() => socket.destroy());
  assert.equal(String(await once(socket, 'data')), 'from the display');
});

test('a new deny rule closes an open forward, and leaves the login open', async (t) => {
  const client = await logIn(t, 'web');
  const ended = once((await forward(client, 'localhost', port)).resume(), 'close');
  await deployment.setPolicy(`${policy}  - { name: new, deny: [everyone], leaves: ['*'], nodes: ['web:${port}'] }\n`);
  await ended;
  await assert.rejects(forward(client, 'localhost', port), /rule new denies/);
});

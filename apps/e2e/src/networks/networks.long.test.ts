/**
 * Tests subnets and DNS suffixes with real processes. Each agent runs in its own network namespace with its own DNS
 * server, so no address in this file refers to a real host.
 */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { get } from 'node:http';
import type { IncomingMessage } from 'node:http';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, before, test } from 'node:test';
import type { TestContext } from 'node:test';
import { childEnvironment, openConnect } from '@xylem/harness';
import { startSshd } from '@xylem/testkit';
import type { SshdProcess } from '@xylem/testkit';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { eventually } from '@xylem/testkit/eventually';
import { NamespaceSite } from './namespace-site.ts';

const rule = (name: string, leaves: string[], rest: object): object => ({ name, leaves, ...rest });
const tester = ['tester'];
const RULES = [
  rule('nodes', ['*'], { allow: tester, nodes: ['*'] }),
  rule('lan', ['berlin'], { allow: tester, networks: ['0.0.0.0/0', '::/0', '*.corp', '*.any', '*.own'] }),
  rule('tokyo', ['tokyo'], { allow: tester, networks: ['10.0.0.0/25:7,22'], logins: [userInfo().username] }),
  rule('no-db', ['berlin'], { deny: tester, nodes: ['db', 'admin:9000'] }),
  rule('no-lab', ['berlin'], { deny: tester, networks: ['10.0.0.128/25:7', 'secret.corp:7'] }),
  rule('record', ['berlin'], { record: tester, nodes: ['bastion'] }),
  rule('seal', ['berlin'], { seal: tester, nodes: ['vault'] }),
  rule('mfa', ['berlin'], { allow: tester, nodes: ['billing'], mfa: '10m' }),
];
const ZONE = {
  'git.corp': [['10.0.0.7']],
  'shop_db_1.corp': [['10.0.0.6']],
  'db.corp': [['10.0.0.10']],
  'replica.corp': [['10.0.0.10']],
  'secret.corp': [['10.0.0.20']],
  'lab.corp': [['10.0.0.200']],
  'dual.corp': [['fd00::9', '10.0.0.201']],
  'outside.corp': [['10.9.9.9']],
  'partly.corp': [['10.9.9.9', '10.0.0.8']],
  'rebind.corp': [['10.0.0.9'], ['127.0.0.1']],
  'public.any': [['198.51.100.1']],
  'private.any': [['192.168.1.1']],
  'loopback.any': [['127.0.0.1']],
  'link-local.any': [['169.254.1.1']],
  'mapped.any': [['::ffff:127.0.0.1']],
  'mixed.any': [['192.168.1.1', '::1']],
  'listed.own': [['127.0.5.1']],
};
const node = (name: string, port: number, address: string): object => ({ name, ports: [{ port, address }] });
const BERLIN = {
  nodes: [
    node('db', 5432, 'db.corp:5432'),
    node('admin', 9000, '127.0.0.1:8001'),
    node('bastion', 22, '10.0.0.11:22'),
    node('vault', 7, '10.0.0.12:7'),
    node('billing', 7, '10.0.0.13:7'),
    node('lab', 7, 'lab.corp:7'),
    node('10-7-7-7', 7, '10.0.0.77:7'),
  ],
  networks: [
    { subnets: ['10.0.0.0/24', 'fd00::/64'], dnsSuffixes: ['corp'], ports: [7, 22, 80, '5353/udp', '5000-9999'] },
    { dnsSuffixes: ['any'], ports: [7] },
    { subnets: ['0.0.0.0/0', '::/0'], ports: [8001] },
    { subnets: ['127.0.5.0/24'], dnsSuffixes: ['own'], ports: [7] },
  ],
};

let deployment: JoinedDeployment;
let sshd: SshdProcess;
let root: string;
let berlin: NamespaceSite;
const sites: NamespaceSite[] = [];

async function startSite(name: string, options: Omit<Parameters<NamespaceSite['start']>[1], 'name' | 'root' | 'ssh'>) {
  const site = new NamespaceSite(deployment, name);
  sites.push(site);
  await site.start(deployment, { name, root, ssh: sshd.address, ...options });
  return site;
}

before(async () => {
  deployment = await JoinedDeployment.create({ certificateTtlMs: 3_600_000, policy: JSON.stringify({ rules: RULES }) });
  sshd = await startSshd();
  await deployment.startRegistry();
  root = (await deployment.startProxy('p1')).addresses.public;
  [berlin] = await Promise.all([
    startSite('berlin', { joinFlags: ['--subnet', '10.0.0.0/24'], config: BERLIN, zone: ZONE }),
    startSite('tokyo', {
      joinFlags: ['--subnet', '10.0.0.0/24', '--dns-suffix', 'corp', '--network-ports', '7,20-80'],
    }),
  ]);
});

after(async () => {
  await Promise.all(sites.map((site) => site.close()));
  await Promise.all([deployment.close(), sshd.dispose()]);
});

const userFlags = (): string[] => ['--root', root, '--identity-dir', deployment.userDir];
const xylem = (...args: readonly string[]) => deployment.xylem([...userFlags(), ...args]);

/** Dials through HTTP CONNECT, which is not sealed. Returns the server's greeting or the root proxy's status. */
async function dial(target: string): Promise<string> {
  try {
    return (await text((await openConnect(root, target)).end())).trim();
  } catch (error) {
    return String(error);
  }
}

/** Asserts that every target is refused with 403, and that no server of the site was reached. */
async function assertDenied(...targets: readonly string[]): Promise<void> {
  const earlier = berlin.read('connections');
  for (const target of targets) assert.match(await dial(target), /status 403/, target);
  assert.deepEqual(berlin.read('connections'), earlier);
}

/** Starts a command that listens on a local port, and resolves with that port. */
async function listen(t: TestContext, command: readonly string[]): Promise<number> {
  const [program, ...first] = deployment.program;
  const env = { ...childEnvironment(), HOME: deployment.directory };
  const child = spawn(program, [...first, ...command, '--json', ...userFlags()], { env });
  t.after(() => child.kill('SIGKILL'));
  const [line] = await Promise.race([once(child.stdout, 'data'), text(child.stderr).then((err) => assert.fail(err))]);
  return Number(/127\.0\.0\.1:(\d+)/.exec(String(line))?.[1]);
}

test('two sites with the same subnet are both reached', async () => {
  const [first, second] = await Promise.all(['berlin', 'tokyo'].map((site) => xylem('connect', `10-0-0-5.${site}:7`)));
  assert.deepEqual([first?.out, first?.err], ['berlin 10.0.0.5 7\n', '']);
  assert.deepEqual([second?.out, second?.err], ['tokyo 10.0.0.5 7\n', '']);
});

test('IPv6 addresses, DNS names and port ranges are reached', async () => {
  assert.equal(await dial('fd00--5.berlin:7'), 'berlin fd00::5 7');
  assert.equal(await dial('0--ffff-a00-5.berlin:7'), 'berlin 10.0.0.5 7');
  assert.equal(await dial('Git.Corp.berlin:8001'), 'berlin 10.0.0.7 8001');
  assert.equal(await dial('private.any.berlin:7'), 'berlin 192.168.1.1 7');
  assert.match(await dial('10-0-0-5.berlin:23'), /status 404/);
  assert.match(await dial('10-0-1-5.berlin:7'), /status 404/);
});

test('a name with underscores is reached, also with a final dot', async () => {
  assert.equal(await dial('shop_db_1.corp.berlin:7'), 'berlin 10.0.0.6 7');
  const { out, err } = await xylem('connect', 'shop_db_1.corp.berlin.:7');
  assert.deepEqual([out, err], ['berlin 10.0.0.6 7\n', '']);
});

test('a node whose name looks like an address is still that node', async () => {
  assert.equal(await dial('10-7-7-7.berlin:7'), 'berlin 10.0.0.77 7');
});

test('ssh logs in to an address with a certificate', async () => {
  writeFileSync(join(sshd.directory, 'authorities'), (await xylem('ssh-authority', '10-0-0-5.tokyo')).out);
  const { out, err } = await xylem('ssh', '10-0-0-5.tokyo', 'echo', 'hello');
  assert.equal(out, 'hello\n', err);
});

test('forward carries UDP to an address', async (t) => {
  const port = await listen(t, ['forward', '10-0-0-5.berlin:5353/udp']);
  const socket = createSocket('udp4');
  t.after(() => socket.close());
  socket.send('ping', port, '127.0.0.1');
  assert.equal(String((await once(socket, 'message'))[0]), 'berlin ping');
});

test('the local proxy serves names under an offered suffix, and no other long names', async (t) => {
  const port = await listen(t, ['proxy', '--port', '0']);
  const request = async (path: string): Promise<string> => {
    const sent = get({ host: '127.0.0.1', port, path, agent: false });
    return text(((await once(sent, 'response')) as [IncomingMessage])[0]);
  };
  assert.equal(await request('http://git.corp.berlin/'), 'berlin git.corp.berlin');
  assert.match(await request('http://www.shop.berlin/'), /is not a node/);
  assert.match(await request('/proxy.pac'), /"\*\.corp\.berlin"/);
});

test('ls and policy check show the part of a network that the user may reach', async () => {
  const [list, allowed, denied] = await Promise.all([
    xylem('ls', 'tokyo'),
    deployment.administer('policy', 'check', 'tester', '10-0-0-5.tokyo:22'),
    deployment.xylem(['policy', 'check', 'tester', '10-0-0-200.tokyo:22', ...deployment.adminFlags]),
  ]);
  assert.match(list.out, /^NETWORK +SITE +PORTS +EXAMPLE\n10\.0\.0\.0\/25 +tokyo +7 22 +10-0-0-1\.tokyo\n$/);
  assert.match(allowed.out, /^allowed: rule tokyo allows user:tester to reach 10-0-0-5\.tokyo:22/);
  assert.match(denied.out, /^denied: /);
});

test('A73: a name that resolves outside the offered subnets is refused', async () => {
  await assertDenied('outside.corp.berlin:7', 'public.any.berlin:7');
  assert.equal(await dial('partly.corp.berlin:7'), 'berlin 10.0.0.8 7');
});

test('A73: a name is resolved once, so its answer cannot change after the check', async () => {
  assert.equal(await dial('rebind.corp.berlin:7'), 'berlin 10.0.0.9 7');
  assert.equal(berlin.read('lookups').filter((name) => name === 'rebind.corp').length, 1);
  await assertDenied('rebind.corp.berlin:7');
});

test('A74: loopback and link-local are refused in every spelling, unless they are listed', async () => {
  await assertDenied(...['loopback', 'link-local', 'mapped'].map((name) => `${name}.any.berlin:7`));
  assert.equal(await dial('mixed.any.berlin:7'), 'berlin 192.168.1.1 7');
  const labels = ['127-0-0-1', '0-0-0-0', '169-254-1-1', '0--1', '0--0', '0--ffff-7f00-1', '0--7f00-1', 'fe80--1'];
  await assertDenied(...[...labels, '64-ff9b--7f00-1', '2002-7f00-1--0'].map((label) => `${label}.berlin:8001`));
  assert.equal(await dial('127-0-5-1.berlin:7'), 'berlin 127.0.5.1 7');
  assert.equal(await dial('listed.own.berlin:7'), 'berlin 127.0.5.1 7');
});

test('A75: a denied node is not reached by its address or by another name', async () => {
  await assertDenied(...['10-0-0-10', '0--ffff-a00-a', 'db.corp', 'replica.corp'].map((host) => `${host}.berlin:5432`));
  await assertDenied('10-0-0-10.berlin:7', '10-0-0-20.berlin:7');
  // The node `admin` is on loopback, and its server also answers on the machine's own address.
  await assertDenied('10-0-0-2.berlin:8001');
  assert.equal(await dial('10-0-0-2.berlin:7'), 'berlin 10.0.0.2 7');
});

test('A75: recording, sealing and second factor rules hold for the address of a node', async () => {
  await assertDenied('10-0-0-12.berlin:7');
  const [recorded, sealed, mfa] = await Promise.all(
    ['10-0-0-11.berlin:22', '10-0-0-12.berlin:7', '10-0-0-13.berlin:7'].map((target) => xylem('connect', target)),
  );
  assert.match(recorded?.err ?? '', /are recorded \(rule record of the policy\)/);
  assert.equal(sealed?.out, 'berlin 10.0.0.12 7\n');
  assert.match(mfa?.err ?? '', /second factor/);
  assert.equal(mfa?.out, '');
});

test('A75: a denied subnet is not reached by a name or a node that resolves into it', async () => {
  await assertDenied(...['10-0-0-200', 'lab.corp', 'dual.corp', 'lab'].map((host) => `${host}.berlin:7`));
});

test('A76: a rule for every node grants no address or DNS name', async () => {
  for (const target of ['10-0-0-200.tokyo:7', 'git.corp.tokyo:7']) assert.match(await dial(target), /status 403/);
  assert.deepEqual(
    sites.flatMap((site) => (site === berlin ? [] : site.read('lookups'))),
    [],
  );
});

test('a reloaded configuration changes the offered networks', async () => {
  berlin.configure({ networks: [...BERLIN.networks, { subnets: ['10.0.1.0/24'] }] });
  await eventually(async () => (await dial('10-0-1-5.berlin:7')) === 'berlin 10.0.1.5 7');
  assert.equal(berlin.read('connections').at(-1), '10.0.1.5 7');
});

test('a new deny rule for a subnet closes a connection that was opened by name', async () => {
  const socket = await openConnect(root, 'git.corp.berlin:7');
  const closed = new Promise((resolve) => socket.on('error', resolve).on('end', resolve).resume());
  const file = join(deployment.directory, 'stricter.yaml');
  const rules = [...RULES, rule('no-git', ['berlin'], { deny: tester, networks: ['10.0.0.7'] })];
  writeFileSync(file, JSON.stringify({ rules }));
  await deployment.administer('policy', 'set', file);
  await closed;
  socket.destroy();
  await assertDenied('git.corp.berlin:7');
});

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, before, describe, it } from 'node:test';
import { VERSION } from '@xylem/service/version';
import { freeAddress } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { parse } from 'yaml';
import * as z from 'zod';
import { runCommand, runXylem } from '../../testing/run.ts';
import type { CliResult } from '../../testing/run.ts';
import { ServiceProcesses } from '../../testing/services.ts';
import type { ServiceProcess } from '../../testing/services.ts';

const POLICY = "rules:\n  - { name: staff, allow: [everyone], leaves: [berlin], nodes: ['*'] }\n";
const DOMAIN = 'example.test';

const tempDir = mkdtempSync(join(tmpdir(), 'xylem-format-1-'));
const services = new ServiceProcesses(tempDir);
const node = createServer((socket) => socket.on('error', () => undefined).end('hello from the node'));
const [listen, enrol, tunnel, access, frontDoor, nodeAddress] = [
  await freeAddress(),
  await freeAddress(),
  await freeAddress(),
  await freeAddress(),
  await freeAddress(),
  await freeAddress(),
];
const adminFlags = ['--admin-dir', join(tempDir, 'r1', 'admin'), '--registry', listen];

const xylem = (args: readonly string[], input = ''): Promise<CliResult> => runXylem(args, { HOME: tempDir }, input);
const administer = (...args: readonly string[]): Promise<CliResult> => runCommand([...args, ...adminFlags]);
const token = async (...flags: readonly string[]): Promise<string> => (await administer('tokens', 'add', ...flags)).out;
const portOf = (address: string): number => Number(address.split(':')[1]);

function file(name: string, content: string): string {
  writeFileSync(join(tempDir, name), content, { mode: 0o600 });
  return join(tempDir, name);
}

function joinAgent(name: string, directory: string, secret: string): Promise<CliResult> {
  const flags = ['--root', tunnel, '--agent', name, '--identity-dir', join(tempDir, directory), '--domain', DOMAIN];
  return xylem(['agent', 'join', '--token-file', '-', ...flags], secret);
}

/** The configuration keys that a join prints after its summary. */
function printedKeys({ status, out, err }: CliResult): Record<string, unknown> {
  assert.equal(status, 0, err);
  return z.record(z.string(), z.unknown()).parse(parse(out.split('\n\n')[1] ?? ''));
}

function connectThroughHttpProxy(header: string): Promise<string> {
  const socket = connect(portOf(frontDoor), '127.0.0.1');
  socket.write(`CONNECT web.berlin:80 HTTP/1.1\r\nHost: web.berlin:80\r\n${header}\r\n`);
  return text(socket);
}

let proxy: ServiceProcess;

before(async () => {
  await once(node.listen(portOf(nodeAddress), '127.0.0.1'), 'listening');
  await services.start('registry', {
    id: 'r1',
    domain: DOMAIN,
    listen,
    enrol: { listen: enrol },
    store: { kind: 'embedded', dataDir: join(tempDir, 'r1') },
    grants: { offlineMs: 0, requireSigned: false },
  });
  const flags = ['--registry', enrol, '--name', 'p1', '--identity-dir', join(tempDir, 'p1'), '--domain', DOMAIN];
  const joined = await xylem(['root-proxy', 'join', '--token-file', '-', ...flags], await token('--role', 'proxy'));
  proxy = await services.start('root-proxy', {
    ...printedKeys(joined),
    domain: DOMAIN,
    registries: [listen],
    tunnel: { listen: tunnel, advertise: tunnel },
    peer: { listen: await freeAddress() },
    access: { listen: access },
    frontDoor: { listen: frontDoor, anonymous: 'never' },
    claimsPerProxy: 2,
    generation: 1,
  });
  assert.equal((await administer('policy', 'set', file('policy.yaml', POLICY))).status, 0);
  // A 0.1 token has no role or address after the secret.
  const [bareToken = ''] = (await token('--leaf', 'berlin')).split('/');
  await services.start('leaf-agent', {
    ...printedKeys(await joinAgent('a1', 'a1', bareToken)),
    domain: DOMAIN,
    root: tunnel,
    steering: 'off',
    nodes: [{ name: 'web', ports: [{ port: 80, address: nodeAddress }] }],
  });
  const password = ['--password-file', file('password', 'correct horse\n')];
  const [pin = ''] = /sha256:\w+/.exec((await administer('users', 'add', 'alice', ...password)).out) ?? [];
  const where = ['--root', enrol, '--access', access, '--domain', DOMAIN];
  const login = await xylem(['login', ...where, '--user', 'alice', '--pin', pin, ...password]);
  assert.equal(login.status, 0, login.err);
  const isReachable = async (): Promise<boolean> => (await xylem(['connect', 'web.berlin:80'])).status === 0;
  await eventually(isReachable, { describe: () => proxy.output() });
});

after(async () => {
  node.close();
  await services.stop();
  rmSync(tempDir, { recursive: true, force: true });
});

describe('the listeners of 0.1', () => {
  it('login --access sends later commands to the access port', async () => {
    const client = readFileSync(join(tempDir, '.config', 'xylem', 'client.yaml'), 'utf8');
    assert.deepEqual(z.object({ root: z.unknown() }).parse(parse(client)).root, [access]);
    assert.equal((await xylem(['connect', 'web.berlin:80', '--root', access])).out, 'hello from the node');
  });

  it('the legacy HTTP proxy port serves CONNECT to users and refuses anonymous clients', async () => {
    const accessToken = (await xylem(['login', '--print-token'])).out.trim();
    const answer = await connectThroughHttpProxy(`Proxy-Authorization: Bearer ${accessToken}\r\n`);
    assert.match(answer, /^HTTP\/1\.1 200 [^]*hello from the node$/);
    assert.match(await connectThroughHttpProxy(''), /^HTTP\/1\.1 407 /);
  });

  it('the root proxy warns about each legacy key', () => {
    const warned = [...proxy.output().matchAll(/^xylem root-proxy: warning: (\S+)/gm)].map(([, key = '']) => key);
    assert.deepEqual(warned.toSorted(), [
      'access.listen',
      'claimsPerProxy',
      'frontDoor.anonymous',
      'frontDoor.listen',
      'generation',
      'tunnel.advertise',
      'tunnel.listen',
    ]);
  });
});

describe('the commands of 0.1', () => {
  it('agent join protects another identity without spending the token, and refuses a used token', async () => {
    const secret = await token('--leaf', 'berlin');
    const refused = await joinAgent('a2', 'a1', secret);
    assert.equal(refused.status, 2);
    assert.match(refused.err, /holds the identity of leaf\/berlin\/agent\/a1/);
    const joined = await joinAgent('a2', 'a2', secret);
    assert.deepEqual(printedKeys(joined), { leaf: 'berlin', agent: 'a2', identity: { dir: join(tempDir, 'a2') } });
    assert.equal(joined.err, 'warning: xylem agent join is deprecated; use xylem join\n');
    assert.equal((await joinAgent('a3', 'a3', secret)).status, 77);
    assert.equal((await joinAgent('a3', 'a3', 'not a token')).status, 2);
  });

  it('doctor --admin-dir reports a revoked agent, which rejoins after identities unlock', async () => {
    const identity = 'leaf/berlin/agent/lost';
    printedKeys(await joinAgent('lost', 'lost', await token('--leaf', 'berlin')));
    assert.equal((await administer('identities', 'unlock', identity)).status, 68);
    await administer('identities', 'revoke', identity, '--reason', 'laptop lost');
    const doctor = await administer('doctor');
    assert.equal(doctor.status, 0, doctor.err);
    assert.match(doctor.out, /^ok +authority: one root certificate is trusted and in use$/m);
    assert.match(doctor.out, /^warn +leaf\/berlin\/agent\/lost: revoked: laptop lost; to stop listing it: /m);
    const unlocked = await administer('identities', 'unlock', identity);
    assert.equal(unlocked.status, 0);
    assert.match(unlocked.err, /^warning: .* no longer needed/);
    const [, flags = ''] = unlocked.out.trim().split('xylem tokens add ');
    assert.equal((await joinAgent('lost', 'lost', await token(...flags.split(' ')))).status, 0);
  });

  it('a script that joins a registry succeeds with warnings and creates nothing', async () => {
    const made = await administer('tokens', 'add', '--role', 'registry');
    assert.match(made.err, /^warning: no token was created/);
    const flags = ['--token-file', '-', '--registry', enrol, '--name', 'r2', '--identity-dir', join(tempDir, 'r2')];
    const joined = await xylem(['registry', 'join', ...flags], made.out);
    assert.deepEqual(printedKeys(joined), { id: 'r2' });
    assert.match(joined.err, /^warning: xylem registry join is no longer needed/);
    assert.equal(existsSync(join(tempDir, 'r2')), false);
  });

  it('revoking a registry fails with the remedy', async () => {
    const { status, err } = await administer('identities', 'revoke', 'registry/r2');
    assert.equal(status, 2);
    assert.match(err, /remove its access to the store, then run xylem ca rotate/);
  });

  it('policy diff exits with 1 only when the file differs', async () => {
    const current = (await administer('policy', 'get')).out;
    const same = await administer('policy', 'diff', file('same.yaml', current));
    assert.deepEqual([same.status, same.out], [0, '']);
    const changed = await administer('policy', 'diff', file('changed.yaml', `${current}admins: [alice]\n`));
    assert.equal(changed.status, 1);
    assert.match(changed.out, /^--- version 1 \(active\)\n\+\+\+ file\n[^]*\n\+admins: \[alice\]\n/);
    assert.match(changed.out, /\nAccess changes:\n {2}\+ user:alice gains administrator rights\n$/);
  });

  it('status --json has the stamp and the dial counters', async () => {
    const agent = z.object({ agent: z.literal('a1'), dials: z.int().positive(), wastedDials: z.int().nonnegative() });
    const status = z
      .object({
        revision: z.string(),
        stamp: z.object({ epoch: z.string(), revision: z.string() }),
        leaves: z.tuple([z.object({ agents: z.tuple([agent]) })]),
      })
      .parse(JSON.parse((await xylem(['status', '--json'])).out));
    assert.deepEqual(status.stamp, { epoch: '1', revision: status.revision });
  });

  it('policy check denies anonymous', async () => {
    assert.equal((await administer('policy', 'check', 'anonymous', 'web.berlin:80')).status, 77);
  });

  it('global options take effect after any command', async () => {
    assert.equal((await administer('tokens', 'ls', '--domain', DOMAIN, '--root', access)).status, 0);
    assert.equal((await administer('tokens', 'ls', '--domain', 'other.test')).status, 69);
    assert.equal((await administer('users', '--domain', 'other.test', 'ls')).status, 69);
    assert.match((await administer('ca', 'status', '--timeout-ms', 'soon')).err, /--timeout-ms "soon"/);
    assert.deepEqual(await runCommand(['policy', 'get', '--version']), { status: 0, out: `${VERSION}\n`, err: '' });
  });

  it('help and completion do not offer legacy names', async () => {
    assert.doesNotMatch((await runCommand(['help', '--all'])).out, /^ +agent /m);
    assert.doesNotMatch((await runCommand(['identities', '--help'])).out, /unlock|--domain/);
    assert.doesNotMatch((await runCommand(['completion', 'bash'])).out, /identities\) .*unlock|--access| agent\b/);
  });
});

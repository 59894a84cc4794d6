import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { freeAddress } from '@xylem/testkit';
import { CertificateIssuer, createRootCa } from '@xylem/pki';
import type { Identity } from '@xylem/pki';
import { eventually } from '@xylem/testkit/eventually';
import { runCommand, runXylem } from './testing/run.ts';
import type { CliResult } from './testing/run.ts';
import { ServiceProcesses } from './testing/services.ts';
import type { ServiceProcess } from './testing/services.ts';

const DOMAIN = 'xylem.internal';
const HOUR_MS = 3_600_000;
const POLICY = "rules:\n  - { name: staff, allow: [alice, carol], leaves: [berlin], nodes: ['*'] }\n";
const REGISTRY: Identity = { kind: 'registry', registry: 'r1' };

const tempDir = mkdtempSync(join(tmpdir(), 'xylem-external-ca-'));
const services = new ServiceProcesses(tempDir);
const node = createServer((socket) => socket.on('error', () => undefined).end('hello'));
const ca = new CertificateIssuer({ domain: DOMAIN, root: await createRootCa(DOMAIN) });
const [listen, enrol, root, nodeAddress] = [
  await freeAddress(),
  await freeAddress(),
  await freeAddress(),
  await freeAddress(),
];
const portOf = (address: string): number => Number(address.split(':')[1]);

/** Writes PEM files as an external CA's tooling would, and returns the `tls` section for them. */
async function issue(name: string, identity: Identity, issuer = ca): Promise<Record<'ca' | 'cert' | 'key', string>> {
  const issued = await issuer.issue(identity, HOUR_MS);
  mkdirSync(join(tempDir, name), { recursive: true });
  const write = (file: string, text: string): string => {
    writeFileSync(join(tempDir, name, file), text, { mode: 0o600 });
    return join(tempDir, name, file);
  };
  return {
    ca: write('ca.pem', ca.ca),
    cert: write('cert.pem', issued.cert),
    key: write('key.pem', issued.key.reveal()),
  };
}

const administer = (...args: readonly string[]): Promise<CliResult> =>
  runCommand([...args, '--admin-dir', join(tempDir, 'admin'), '--registry', listen]);
const dialAs = (user: string): Promise<CliResult> =>
  runXylem(['connect', 'web.berlin:80', '--root', root, '--identity-dir', join(tempDir, user)], { HOME: tempDir });

let registry: ServiceProcess;

before(async () => {
  await once(node.listen(portOf(nodeAddress), '127.0.0.1'), 'listening');
  await issue('admin', { kind: 'user', user: 'admin@r1' });
  for (const user of ['alice', 'bob', 'carol']) await issue(user, { kind: 'user', user });
  writeFileSync(join(tempDir, 'policy.yaml'), POLICY);
  registry = await services.start('registry', {
    id: 'r1',
    listen,
    enrol: { listen: enrol },
    tls: await issue('r1', REGISTRY),
    store: { kind: 'embedded', dataDir: join(tempDir, 'data') },
    policy: { file: join(tempDir, 'policy.yaml') },
  });
  await services.start('root-proxy', {
    id: 'p1',
    registries: [listen],
    listen: root,
    peer: { listen: await freeAddress() },
    tls: await issue('p1', { kind: 'proxy', proxy: 'p1' }),
    identity: { dir: join(tempDir, 'p1') },
  });
  const agent = await services.start('leaf-agent', {
    leaf: 'berlin',
    agent: 'a1',
    root,
    tls: await issue('a1', { kind: 'agent', leaf: 'berlin', agent: 'a1' }),
    identity: { dir: join(tempDir, 'a1') },
    nodes: [{ name: 'web', ports: [{ port: 80, address: nodeAddress }] }],
  });
  await eventually(async () => (await dialAs('alice')).status === 0, { describe: () => agent.output() });
});

after(async () => {
  node.close();
  await services.stop();
  rmSync(tempDir, { recursive: true, force: true });
});

test('users with certificates from an external CA reach what the policy allows', async () => {
  assert.equal((await dialAs('alice')).out, 'hello');
  assert.equal((await dialAs('bob')).status, 77);
});

test('the registry issues nothing and does not listen for enrolment', async () => {
  const { status, err } = await administer('tokens', 'add', '--leaf', 'berlin');
  assert.notEqual(status, 0);
  assert.match(err, /external CA/);
  await assert.rejects(once(connect(portOf(enrol), '127.0.0.1'), 'connect'), { code: 'ECONNREFUSED' });
  assert.match((await administer('doctor')).out, /^ok +authority: certificates come from an external CA$/m);
});

test('xylem share says that it needs the built-in CA', async () => {
  const login = ['--root', root, '--identity-dir', join(tempDir, 'alice')];
  const { status, err } = await runXylem(['share', String(portOf(nodeAddress)), ...login], { HOME: tempDir });
  assert.equal(status, 69);
  assert.match(err, /shares need the built-in CA/);
});

test('an identity that never joined can be revoked', async () => {
  assert.equal((await dialAs('carol')).status, 0);
  assert.equal((await administer('identities', 'revoke', 'user/carol')).status, 0);
  await eventually('carol is refused', async () => (await dialAs('carol')).status !== 0);
  assert.equal((await dialAs('alice')).status, 0);
});

test('broken files leave the old certificate in use, and a renewed one signs the next policy', async () => {
  writeFileSync(join(tempDir, 'r1', 'cert.pem'), 'not a certificate');
  await registry.logged('tls.reload_failed');
  assert.equal((await administer('policy', 'get')).status, 0);
  await issue('r1', REGISTRY);
  await registry.logged('tls.reloaded');
  writeFileSync(join(tempDir, 'policy.yaml'), POLICY.replace('carol', 'bob'));
  assert.equal((await administer('policy', 'set', join(tempDir, 'policy.yaml'))).status, 0);
  await eventually(async () => (await dialAs('bob')).out === 'hello', { describe: () => registry.output() });
});

test('a registry refuses to start with the certificate of another name or an unlisted CA', async () => {
  const config = { id: 'r1', listen: '127.0.0.1:0', store: { kind: 'embedded', dataDir: join(tempDir, 'other') } };
  const otherCa = new CertificateIssuer({ domain: DOMAIN, root: await createRootCa(DOMAIN) });
  await assert.rejects(
    services.start('registry', { ...config, tls: await issue('r2', { kind: 'registry', registry: 'r2' }) }),
    /status 2: .*belongs to registry r2, but the configuration specifies registry r1/s,
  );
  await assert.rejects(
    services.start('registry', { ...config, tls: await issue('untrusted', REGISTRY, otherCa) }),
    /status 2: .*list its issuing CA/s,
  );
});

// @test-starts: scripts that stand in for releases
import assert from 'node:assert/strict';
import { hash, randomBytes } from 'node:crypto';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { gzipSync } from 'node:zlib';
import { GrantBench } from '@xylem/agent/testing/grants';
import type { GrpcChannel } from '@xylem/grpc';
import { CertificateIssuer, createRootCa } from '@xylem/pki';
import { StatementSigner, StatementVerifier } from '@xylem/pki/statements';
import type { UpgradeOrderStatement } from '@xylem/pki/statements';
import { VERSION } from '@xylem/service/version';
import { SshKeys } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import type { tunnel } from '@xylem/wire';
import type { upgrade } from '@xylem/wire/upgrade';
import { startProbation } from './probation.ts';
import { UpgradeDirectory } from './upgrade-directory.ts';
import { AgentUpgrader } from './upgrader.ts';
import type { UpgraderDeps } from './upgrader.ts';

const DOMAIN = 'xylem.internal';
const EXECUTABLE = Buffer.from(`#!/bin/sh\n# ${randomBytes(5_000).toString('hex')}\n`);
const FILE = gzipSync(EXECUTABLE);
const [root, otherRoot] = [await createRootCa(DOMAIN), await createRootCa(DOMAIN)];

/** Starts an upgrader whose root proxy serves `served`, whatever hash is requested. */
function startUpgrader(t: TestContext, served: Buffer = FILE) {
  const identityDirectory = mkdtempSync(join(tmpdir(), 'xylem-upgrader-'));
  t.after(() => rmSync(identityDirectory, { recursive: true }));
  let settled = Promise.withResolvers<tunnel.UpgradeStatus>();
  const unary = (_: unknown, { offset }: upgrade.ReadRequest): Promise<upgrade.ReadResponse> =>
    Promise.resolve({ data: served.subarray(offset, offset + 1_000), size: FILE.length });
  const deps: UpgraderDeps = {
    leaf: 'berlin',
    agent: 'a1',
    identityDirectory,
    isTrial: false,
    owner: new GrantBench([]).owner,
    verifier: new StatementVerifier({ domain: DOMAIN, trust: () => root.pem }),
    log: { info() {}, warn() {} },
    tunnels: () => [{ proxy: 'p1', channel: { unary: unary as GrpcChannel['unary'] } }],
    isServing: () => true,
    report: (status) => status.phase !== 'downloading' && settled.resolve(status),
    restart() {},
    listSessions: () => [],
  };
  const upgrader = new AgentUpgrader(deps);
  const sign = (changes: Partial<UpgradeOrderStatement> = {}, ca = root, nowMs = Date.now()): string => {
    const issuer = new CertificateIssuer({ domain: DOMAIN, root: ca });
    const { nonce, platform } = upgrader.status;
    const file = { version: '2.0.0', platform, sha256: hash('sha256', FILE) };
    const order = { leaf: 'berlin', agent: 'a1', nonce, reconnectTimeoutMs: 1_000, ...file, ...changes };
    return new StatementSigner({ issuer: () => issuer, now: () => nowMs }).upgradeOrder(order);
  };
  const deliver = async (statement: string, release?: tunnel.SignedRelease): Promise<string> => {
    settled = Promise.withResolvers();
    await upgrader.receive({ statement, release });
    const { phase, detail } = await settled.promise;
    return `${phase}: ${detail}`;
  };
  const directory = new UpgradeDirectory(identityDirectory);
  const files = (): string[] =>
    existsSync(directory.path) ? readdirSync(directory.path).filter((name) => name !== 'state.json') : [];
  return { sign, deliver, directory, files, upgrader, deps };
}

test('stores the signed build for the supervisor to try', async (t) => {
  const { sign, deliver, directory } = startUpgrader(t);
  assert.match(await deliver(sign()), /^restarting: from .* to 2\.0\.0$/);
  const { trial } = directory.read();
  assert.ok(trial);
  assert.deepEqual(readFileSync(directory.executable(trial.build)), EXECUTABLE);
});

for (const [script, cause] of [
  ['#!/bin/sh\necho "$0: libatomic.so.1: cannot open" >&2; exit 127', 'libatomic.so.1: cannot open'],
  ['#!/bin/sh\nexit 3', 'xylem --version failed (3)'],
  ['#!/bin/sh\nkill -KILL $$', 'xylem --version failed (SIGKILL)'],
  ['#!/no/such/loader', 'xylem --version failed (ENOENT)'],
] as const)
  test(`keeps running, and deletes a build that cannot start: ${cause}`, async (t) => {
    const file = gzipSync(script);
    const { sign, deliver, directory, files } = startUpgrader(t, file);
    const report = await deliver(sign({ sha256: hash('sha256', file) }));
    assert.equal(report, `failed: version 2.0.0 could not start: ${cause}`);
    assert.deepEqual([files(), directory.read().trial], [[], undefined]);
  });

test('the next process reports a download that a restart interrupted, or why it had failed', async (t) => {
  const { sign, deliver, upgrader, deps } = startUpgrader(t, Buffer.alloc(0));
  const { nonce } = upgrader.status;
  await upgrader.receive({ statement: sign() });
  const { orderNonce, phase, detail } = new AgentUpgrader(deps).status;
  assert.deepEqual([orderNonce, phase, detail], [nonce, 'failed', 'the agent restarted during the download']);
  await eventually(() => upgrader.status.phase !== 'downloading');
  await deliver(sign());
  assert.match(new AgentUpgrader(deps).status.detail, /^the download is truncated/);
});

test('keeps the build that a confirmed one replaces', async (t) => {
  const { directory, deps } = startUpgrader(t);
  const [older, previous, build] = ['0.0.1', '0.0.2', VERSION].map((version) => ({ version, sha256: '0'.repeat(64) }));
  mkdirSync(directory.path);
  for (const each of [older, previous, build]) writeFileSync(directory.executable(each), '');
  const trial = { build: startProbation(build, 'n', previous, 0), nonce: 'n', reconnectTimeoutMs: 1, isStarted: true };
  directory.write({ current: previous, trial });
  await new Promise((report) => new AgentUpgrader({ ...deps, isTrial: true, report }));
  assert.deepEqual(directory.read().current?.probation?.previous, previous);
  assert.deepEqual(
    [older, previous, build].map((each) => existsSync(directory.executable(each))),
    [false, true, true],
  );
});

test('A84: a truncated or altered release file is refused and deleted', async (t) => {
  for (const served of [FILE.subarray(0, -1), Buffer.alloc(0), gzipSync(randomBytes(5_000))]) {
    const { sign, deliver, files } = startUpgrader(t, served);
    assert.match(await deliver(sign()), /^failed: the download is truncated or altered/);
    assert.deepEqual(files(), []);
  }
});

test('A85: an order that is unsigned, altered or signed by another CA is refused', async (t) => {
  const forgeries: readonly ((sign: ReturnType<typeof startUpgrader>['sign']) => string)[] = [
    (sign) => sign().replace(/[^.]+$/, ''),
    (sign) => sign({ sha256: 'a'.repeat(64) }).replace(/[^.]+$/, sign().split('.')[2] ?? ''),
    (sign) => sign({}, otherRoot),
  ];
  for (const forge of forgeries) {
    const { sign, deliver, files } = startUpgrader(t);
    assert.match(await deliver(forge(sign)), /^refused: .*not signed by a trusted root CA/);
    assert.deepEqual(files(), []);
  }
});

test('A86: an order cannot be replayed, delayed, or redirected to another agent or platform', async (t) => {
  const first = startUpgrader(t, Buffer.alloc(0));
  const order = first.sign();
  assert.match(await first.deliver(order), /^failed/);
  assert.match(await first.deliver(order), /^refused: .*already used/);
  assert.match(await startUpgrader(t).deliver(order), /^refused: .*before the agent restarted/);
  for (const changes of [{ agent: 'a2' }, { leaf: 'tokyo' }, { platform: 'other-cpu' }]) {
    const { sign, deliver } = startUpgrader(t);
    assert.match(await deliver(sign(changes)), /^refused: invalid upgrade order: it is for /);
  }
  const late = startUpgrader(t);
  assert.match(await late.deliver(late.sign({}, root, Date.now() - 3_600_000)), /^refused: .*expired/);
});

test('A240: a locked agent installs only a release that a listed key has signed', async (t) => {
  const [{ sign, deliver, files, deps, upgrader }, keys] = [startUpgrader(t), new SshKeys()];
  t.after(() => keys.close());
  const lines = `vendor ${keys.create('vendor')}\nalice namespaces="xylem-login" ${keys.create('alice')}\n# ${keys.create('thief')}`;
  deps.owner.reload({ identity: { dir: keys.directory }, lock: { signersFile: keys.write('signers', lines) } });
  const sums = ['0.4.0', '2.0.0']
    .map((version) => `${hash('sha256', FILE)}  xylem-${version}-${upgrader.status.platform}.gz\n`)
    .join('');
  const by = (key, namespace = 'xylem-release') => ({
    checksums: Buffer.from(sums),
    signature: keys.sign(key, namespace, sums),
  });
  assert.match(await deliver(sign()), /^failed: the site is locked .*no SSH signature/);
  assert.match(await deliver(sign(), by('thief')), /^failed: .*is not listed/);
  assert.match(await deliver(sign(), by('alice')), /^failed: .*not for the namespace xylem-release/);
  assert.match(await deliver(sign(), by('vendor', 'xylem-login')), /^failed: .*namespace is not/);
  assert.match(await deliver(sign(), { ...by('vendor'), checksums: Buffer.from(sums + sums) }), /does not match/);
  for (const change of [{ sha256: 'a'.repeat(64) }, { version: '3.0.0' }])
    assert.match(await deliver(sign(change), by('vendor')), /^failed: .*checksums do not list/);
  assert.match(await deliver(sign({ version: '0.4.0' }), by('vendor')), /^failed: .*no downgrade/);
  assert.deepEqual(files(), []);
  assert.match(await deliver(sign(), by('vendor')), /^restarting/);
});

test("upgrade.signersFile needs no lock, and replaces a lock's signers but not its revocations", async (t) => {
  const [{ deps }, keys] = [startUpgrader(t), new SshKeys()];
  t.after(() => keys.close());
  const [vendor, alice] = ['vendor', 'alice'].map((name) => keys.write(`${name}.list`, `* ${keys.create(name)}`));
  const order = { version: '2.0.0', platform: 'linux-x64', sha256: hash('sha256', FILE) };
  const sums = `${order.sha256}  xylem-2.0.0-linux-x64.gz\n`;
  const revoked = readFileSync(keys.path('vendor.pub'), 'utf8');
  for (const [signersFile, lock, signer, expected, standardList = ''] of [
    [undefined, undefined, undefined, /^accepted/],
    [vendor, undefined, undefined, /^the agent requires signed upgrades, and no SSH signature/],
    [vendor, undefined, 'alice', /is not listed/],
    [vendor, undefined, 'vendor', /^accepted/],
    [keys.path('missing'), undefined, 'vendor', /malformed or unreadable/],
    [keys.path('missing'), { signersFile: vendor }, 'vendor', /malformed or unreadable/],
    [vendor, { signersFile: alice }, 'alice', /is not listed/],
    [vendor, { signersFile: alice }, 'vendor', /^accepted/],
    [vendor, { signersFile: alice, revokedKeysFile: keys.path('vendor.pub') }, 'vendor', /is revoked/],
    [vendor, { signersFile: alice, revokedKeysFile: keys.path('missing') }, 'vendor', /malformed or unreadable/],
    [vendor, undefined, 'vendor', /is revoked/, revoked],
    [vendor, undefined, 'vendor', /malformed or unreadable/, 'damaged'],
    [undefined, { signersFile: vendor }, 'vendor', /^accepted/],
    [undefined, { signersFile: vendor }, 'vendor', /is revoked/, revoked],
    [vendor, { signersFile: alice, revokedKeysFile: keys.path('alice.pub') }, 'vendor', /is revoked/, revoked],
    [undefined, undefined, undefined, /^accepted/, revoked],
  ]) {
    if (standardList === '') rmSync(keys.path('revoked_keys'), { force: true });
    else keys.write('revoked_keys', standardList);
    deps.owner.reload({ identity: { dir: keys.directory }, lock, upgrade: { signersFile } });
    const release = signer && { checksums: Buffer.from(sums), signature: keys.sign(signer, 'xylem-release', sums) };
    assert.match(deps.owner.findUpgradeRefusal(order, release) ?? 'accepted', expected);
  }
});

test('a site that closes during a download does not install it', async (t) => {
  const { sign, upgrader, directory, deps } = startUpgrader(t);
  await upgrader.receive({ statement: sign() });
  writeFileSync(join(deps.identityDirectory, 'site-closed'), '');
  deps.owner.reload({ identity: { dir: deps.identityDirectory } });
  await eventually(() => upgrader.status.phase !== 'downloading');
  assert.match(upgrader.status.detail, /closed by its owner/);
  assert.equal(directory.read().trial, undefined);
});

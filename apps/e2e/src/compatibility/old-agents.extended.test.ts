/** Released agents below the support window serve no ordinary user, and can be upgraded remotely or over SSH. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import {
  appendFileSync,
  createReadStream,
  createWriteStream,
  mkdtempSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir, userInfo } from 'node:os';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { after, before, test } from 'node:test';
import { createGzip } from 'node:zlib';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { openConnect, xylemCommand } from '@xylem/harness';
import type { Service } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { ownExecutablePlatform } from '@xylem/service/executables';
import { VERSION } from '@xylem/service/version';
import { findRelease, shippedReleaseCommand, startSshd } from '@xylem/testkit';
import type { SshdProcess } from '@xylem/testkit';
import { LONG_WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';

/** The agents of these sites accept remote upgrades. That of the site `manual` does not. */
const REMOTE = { v3: '0.3', v4: '0.4', v5: '0.5', v6: '0.6' };
const SITES = { ...REMOTE, manual: '0.4' };
const CERTIFICATE_TTL_MS = 120_000;
const WAIT = { timeoutMs: LONG_WAIT_MS, intervalMs: 500, retryErrors: true };
/** The app rule and the exclusive app are in every form of the policy that the old agents must read. */
const POLICY = `admins: [ada]
apps: { wiki.test: { upstream: 'wiki.manual:80', exclusive: true } }
rules:
  - { name: all, allow: [ada, tester], sites: ['*'], nodes: ['*'], logins: [${userInfo().username}] }
  - { name: wiki, allow: [tester], apps: [wiki.test] }
  - { name: no-echo, deny: [ada], sites: ['*'], nodes: [echo] }
`;

const [executable] = xylemCommand();
const downloads = mkdtempSync(join(tmpdir(), 'xylem-downloads-'));
const agents = new Map<string, Service>();
let deployment: JoinedDeployment;
let sshd: SshdProcess;
let root: string;

const installedPath = (site: string): string => join(deployment.directory, `${site}-xylem`);
const runAs = (user: string, ...args: readonly string[]) =>
  deployment.xylem(['--root', root, '--identity-dir', join(deployment.directory, user), ...args]);

async function echoThrough(site: string): Promise<void> {
  const socket = await openConnect(root, `echo.${site}:7`);
  socket.write('hello');
  assert.equal(String(await once(socket.resume(), 'data')), 'hello');
  socket.destroy();
}

before(async () => {
  assert.equal(xylemCommand().length, 1, 'agents are upgraded to an executable; run this with npm run test:extended');
  const release = join(downloads, `xylem-${VERSION}-${ownExecutablePlatform()}.gz`);
  await pipeline(createReadStream(executable), createGzip({ level: 0 }), createWriteStream(release));
  const proxyKeys = { downloads: { dir: downloads } };
  deployment = await JoinedDeployment.create({ certificateTtlMs: CERTIFICATE_TTL_MS, policy: POLICY, proxyKeys });
  sshd = await startSshd();
  const { directory, recorder } = deployment;
  await deployment.startRegistry();
  root = (await deployment.startProxy('p1')).addresses.public;

  const password = join(directory, 'password');
  writeFileSync(password, 'a long password\n', { mode: 0o600 });
  const { out } = await deployment.administer('users', 'add', 'ada', '--password-file', password);
  const pin = /sha256:[0-9a-f]{64}/.exec(out)?.[0] ?? '';
  const login = await runAs('ada', 'login', '--user', 'ada', '--password-file', password, '--pin', pin);
  assert.equal(login.status, 0, login.err);

  for (const [site, name] of Object.entries(SITES)) {
    await deployment.joinAgent(site, 'a1', root);
    symlinkSync((await shippedReleaseCommand(findRelease(name)))[0], installedPath(site));
    deployment.program = [installedPath(site)];
    const nodes = [{ name: 'host', port: 22, address: sshd.address }];
    const keys = site in REMOTE ? { upgrade: { enabled: true } } : {};
    agents.set(site, await deployment.startAgent(site, 'a1', root, { nodes, keys }));
    deployment.program = xylemCommand();
  }
  for (const site of agents.keys()) {
    await recorder.until('a claim', () => recorder.events(EVENT.claimRecorded, `${site}/a1`)[0], LONG_WAIT_MS);
    const authority = await runAs('ada', 'ssh-authority', `host.${site}`);
    assert.equal(authority.status, 0, authority.err);
    appendFileSync(join(sshd.directory, 'authorities'), authority.out);
  }
});
after(async () => {
  await deployment.close();
  await sshd.dispose();
  rmSync(downloads, { recursive: true });
});

test('an ordinary user is refused, and is not offered the nodes', async () => {
  for (const site of agents.keys()) await assert.rejects(echoThrough(site), /403/);
  const refused = await runAs('tester', 'ssh', 'host.manual', 'true');
  assert.match(refused.err, /agent manual\/a1 is older than .* must upgrade it over SSH/);
  assert.doesNotMatch((await runAs('tester', 'ls')).out, /host|echo/);
  assert.match((await runAs('ada', 'ls')).out, /host\.manual/);
});

test("from 0.4 on, an agent carries an administrator's SSH, and nothing that the policy denies", async () => {
  for (const site of ['v4', 'v5', 'v6']) {
    const { out, err } = await runAs('ada', 'ssh', `host.${site}`, 'echo in');
    assert.equal(out, 'in\n', `${site}: ${err}`);
  }
  assert.match((await runAs('ada', 'connect', 'echo.v6:7')).err, /no-echo/);
  assert.match((await runAs('ada', 'ssh', 'host.v3', 'true')).err, /serves nobody/);
});

test('every agent renews its certificate', async () => {
  const { recorder } = deployment;
  for (const site of agents.keys())
    await recorder.until(site, () => recorder.events(EVENT.identityRenewed, `${site}/a1`)[0], CERTIFICATE_TTL_MS);
});

test('an agent of 0.4 is upgraded over SSH through itself, and then serves an ordinary user', async () => {
  const { pid, exited } = agents.get('manual') ?? assert.fail();
  const command = `ln -sf '${executable}' '${installedPath('manual')}' && kill ${pid}`;
  const { status, err } = await runAs('ada', 'ssh', 'host.manual', command);
  assert.equal(status, 0, err);
  await exited;
  deployment.restart('manual/a1');
  await eventually('the upgraded agent', () => echoThrough('manual').then(() => true), WAIT);
  assert.equal((await runAs('tester', 'ssh', 'host.manual', 'echo in')).out, 'in\n');
});

for (const [site, name] of Object.entries(REMOTE))
  test(`an agent of ${name} takes a remote upgrade, and then serves an ordinary user`, async () => {
    const flags = ['--from', downloads, '--soak', '1s', '--root', root];
    const { out } = await deployment.administer('machines', 'upgrade', `${site}/a1`, ...flags);
    assert.match(out, new RegExp(`^${site}/a1 .* upgraded +running ${VERSION}$`, 'm'));
    await echoThrough(site);
  });

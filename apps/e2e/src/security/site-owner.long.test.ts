/** A customer closes and locks a site. The vendor is alice, and a thief has the vendor's whole server. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import { text as readAll } from 'node:stream/consumers';
import { after, before, test } from 'node:test';
import { readLoginSignature } from '@xylem/api';
import { ControlLane, STANDBY_CONNECTION, openLane, openSealedLane } from '@xylem/connection';
import { Machine, fetchOpsEndpoint } from '@xylem/e2e-kit/machine';
import { DOMAIN, openConnect, setProxyAccessToken } from '@xylem/harness';
import { memoryTlsSource, readIdentityDirectory } from '@xylem/pki';
import { VerifiedCertificateCache, createSignedDialRequest, unsignedDial } from '@xylem/pki/statements';
import { FIDO_PROVIDER, SshKeys, freeAddress, requirePackages } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { carry } from '@xylem/wire';
import { parse } from 'yaml';

const WEB = { leaf: 'berlin', node: 'web', port: 7 };
const [machine, keys] = [new Machine({ after }), new SshKeys()];
const [server, agentDir, alice, thief] = ['server', 'a1', '.config/xylem', 'thief'].map((name) =>
  join(machine.home, name),
);
const [config, password] = [join(agentDir, 'leaf-agent.yaml'), join(machine.home, 'password')];
/** The number of connections that have reached the node. */
let arrivals = 0;
const node = createServer((socket) => {
  arrivals += 1;
  socket
    .on('error', () => undefined)
    .resume()
    .write('hello');
}).listen(0, '127.0.0.1');
after(() => (node.close(), keys.close()));
let agent, root, pin, line, publishedPort;

const site = (...args) => machine.run(['site', ...args, '--dir', agentDir]);
const administer = (args, input = '') => machine.run([...args, '--admin-dir', join(server, 'admin')], { input });
const logIn = (flags, ...variables) =>
  machine.run(['login', '--password-file', password, ...flags], { wrapper: ['env', ...variables] });
const steal = (user, ...flags) =>
  logIn(['--root', root, '--pin', pin, '--user', user, '--identity-dir', thief, ...flags]);
const dial = (...flags) => machine.run(['connect', 'web.berlin:7', ...flags]);

/** Opens a connection of alice that lasts until it is cut. */
async function hold(t) {
  const forward = machine.start(['forward', 'web.berlin:7']);
  t.after(() => forward.stop('SIGINT'));
  const port = /127\.0\.0\.1:(\d+)/.exec(await forward.until(/127\.0\.0\.1:\d+\s/))[1];
  await once(
    connect(Number(port), '127.0.0.1').on('error', () => undefined),
    'data',
  );
  return forward;
}

async function ask(t, lane, fields) {
  t.after(() => lane.reset('cancelled', ''));
  lane.send({ $case: 'open', value: { ...carry.Open.fromPartial({ target: WEB }), ...fields } });
  return (await lane.next(30_000)).value;
}

/** Sends a dial with alice's signature and the login in `directory`, on a sealed lane if `inner` is given. */
async function dialByHand(t, directory, inner) {
  const [tls, loginSignature] = [
    inner?.tls ?? memoryTlsSource(readIdentityDirectory(directory).material),
    readLoginSignature(alice),
  ];
  const { lane } = await openLane({ address: root, tls, serverName: DOMAIN });
  const userRequest = { ...createSignedDialRequest(tls.current(), DOMAIN, 'p1', WEB), loginSignature };
  const outcome = await ask(t, lane, { userRequest, seal: inner && { reusable: false } });
  if (inner === undefined) return outcome;
  const ticket = await new Promise((resolve) => {
    new ControlLane(lane).start({
      received: ({ $case, value }) => $case === 'ticket' && resolve(value),
      ended() {},
      lost() {},
    });
  });
  const certificates = new VerifiedCertificateCache({ domain: DOMAIN, eku: 'client' }, 1);
  const sealed = await openSealedLane({
    address: root,
    serverName: `p1.${DOMAIN}`,
    timeoutMs: 30_000,
    tls,
    ticket,
    certificates,
    leaf: 'berlin',
    agent: 'a1',
  });
  return ask(t, sealed.lane, {
    resume: inner.resume,
    userRequest: { signature: inner.signature ?? unsignedDial('', 7), loginSignature },
  });
}

before(async () => {
  const printed = (await machine.server(server)).text();
  [root, pin] = [parse(readFileSync(join(server, 'registry.yaml'), 'utf8')).root, /sha256:\w+/.exec(printed)[0]];
  publishedPort = (await freeAddress()).split(':')[1];
  const policy = `cutOpenConnections: false\nrules: [{ name: all, allow: [everyone], sites: ['*'], nodes: ['*'], publish: [${publishedPort}] }]`;
  assert.match(await administer(['policy', 'set', '-'], `admins: [alice]\n${policy}`), /^0 /);
  agent = await machine.agent(server, 'a1', [
    '--closed',
    '--allow-upgrades',
    '--node',
    `web:7=127.0.0.1:${node.address().port}`,
  ]);
  await agent.until(/root\.reached/);
  await eventually(() => machine.run(['ls']), /web\.berlin/);
});

test('a site that joins closed is shown so, and admits nobody', async () => {
  assert.match(await dial(), /^77 xylem: web\.berlin:7 .*closed by its owner/);
  assert.match(await machine.run(['ls']), /^web\.berlin +7 +closed by its owner$/m);
  assert.match(await machine.run(['doctor']), /^ok +nodes: closed by their owners: a1\.berlin, web\.berlin$/m);
  await eventually(() => administer(['access', 'report']), /closed by their owners.*: a1\.berlin, web\.berlin/);
  assert.equal(await fetchOpsEndpoint(config, '/site'), '403 forbidden\n');
  assert.equal(arrivals, 0);
});

test('the owner opens a node, sees who is connected, and cuts them off', async (t) => {
  assert.match(await site('open', 'wbe'), /no such node: "wbe"/);
  assert.match(await site('open', 'web.berlin', '--for', '4m'), /^0 site berlin is closed; web is open until 2/);
  const forward = await hold(t);
  const { sessions } = JSON.parse((await site('sessions', '--json')).slice(2));
  assert.partialDeepStrictEqual(sessions, [{ user: 'alice', target: 'web:7', downBytes: 5 }]);
  await eventually(() => machine.run(['ls']), /^web\.berlin +7 +\S+Z \(site closes\)$/m);
  await forward.until(/your access to web\.berlin:7 ends in .*; the site closes then/);
  assert.equal(await site('close'), '0 site berlin is closed\nno node is locked\n');
  await forward.until(/was reset: the site is closed by its owner/);
  assert.match(
    await site('log'),
    /refused +alice +web:7 .*connected +alice +web:7 .*ended +alice +web:7 +bytes: 0 in, 5 out/s,
  );
  assert.match(await site('open'), /^0 site berlin is open\n/);
  assert.doesNotMatch(readFileSync(config, 'utf8'), /switchDir/);
});

test('locking waits until a listed key has connected, and keeps its connection', async (t) => {
  const key = keys.create('alice');
  line = /^ {2}(alice namespaces=.*)$/m.exec(await logIn(['--sign-with', keys.path('alice')]))[1];
  const lock = (text) => site('lock', '--yes', '--signers', keys.write('signers', text));
  assert.match(await lock('# empty'), /^2 .*lists no key/);
  assert.match(await lock(line), /^1 .*could lock everyone out: no signed login has connected/);
  await hold(t);
  assert.match(await lock(`alicia ${key}`), /^1 .*could lock everyone out: .*is not listed for alice/);
  assert.match(await lock(line), /^0 .*alice +SHA256:\S+ +logins\n.*web apps.*all nodes are locked/s);
  assert.match(await site('sessions'), /alice +web:7 .*SHA256:/);
  assert.equal(await dial(), '0 hello');
  assert.match(await machine.run(['ls']), /^web\.berlin +7 +locked by its owner$/m);
});

test('resumed TLS sessions pass the lock only with a signed key', async (t) => {
  await steal('alice');
  for (const [directory, denialReason] of [
    [alice, undefined],
    [thief, 'locked'],
  ]) {
    const tls = memoryTlsSource(readIdentityDirectory(directory).material);
    for (const handshake of ['full', 'resumed']) {
      const outcome = await dialByHand(t, directory, { tls });
      assert.deepEqual(
        [handshake, outcome.denialReason, outcome.grant?.user],
        [handshake, denialReason, denialReason ? undefined : 'alice'],
      );
    }
  }
});

test('A234: users whom the server adds or impersonates are refused', async () => {
  const earlier = arrivals;
  keys.create('thief');
  await administer(['users', 'add', 'mallory', '--password-file', password]);
  await steal('mallory');
  assert.match(await dial('--identity-dir', thief), /^77 .*locked by its owner.*xylem login --sign-with KEY/);
  await steal('alice', '--sign-with', keys.path('thief'));
  assert.match(await dial('--identity-dir', thief), /^77 .*is not listed for alice/);
  copyFileSync(join(alice, 'login.sig'), join(thief, 'login.sig'));
  assert.match(await dial('--identity-dir', thief), /^77 .*signature does not match/);
  assert.equal(arrivals, earlier);
});

test("A236: a listed user's own dial is refused without a sealed lane", async (t) => {
  assert.equal((await dialByHand(t, alice)).denialReason, 'locked');
});

test('A237: another login of the same user can neither resume a connection nor hold it on standby', async (t) => {
  const signature = unsignedDial('', 7);
  const resume = (connection) => ({ resume: { connection, agent: 'a1', attempt: 1, receivedBytes: 0n } });
  assert.equal((await dialByHand(t, alice, { signature })).code, carry.OutcomeCode.OUTCOME_CODE_CONNECTED);
  for (const connection of [signature.nonce, STANDBY_CONNECTION])
    assert.equal((await dialByHand(t, thief, resume(connection))).denialReason, 'locked');
  assert.equal((await dialByHand(t, alice, resume(signature.nonce))).grant.isResumed, true);
});

test("A238: a root proxy reaches a locked node with neither a listed user's token nor a published port", async () => {
  const earlier = arrivals;
  setProxyAccessToken(root, readFileSync(join(alice, 'access-token'), 'utf8'));
  await assert.rejects(openConnect(root, 'web.berlin:7'), /403/);
  assert.match(await machine.run(['publish', 'web.berlin:7']), /^0 /);
  const visit = () => readAll(connect(Number(publishedPort), '127.0.0.1')).catch(({ code }) => code);
  await eventually(visit, /^(?:ECONNRESET)?$/);
  assert.equal(arrivals, earlier);
});

test("an upgrade carries the release's signature", async () => {
  const sums = keys.write('SHA256SUMS', `${'a'.repeat(64)}  xylem-9.0.0-linux-${process.arch}.gz\n`);
  const upgrade = () => administer(['machines', 'upgrade', '--all', '--from', sums]);
  assert.match(await upgrade(), /^1 .*locked by its owner, and no SSH signature/s);
  keys.run(['-Y', 'sign', '-n', 'xylem-release', '-f', 'alice', sums]);
  assert.match(await upgrade(), /^1 .*not for the namespace xylem-release/s);
});

test('later logins are signed through ssh-agent, and a FIDO key works with a certificate', async (t) => {
  await requirePackages('openssh-tests');
  const sshAgent = spawn('ssh-agent', ['-a', keys.path('socket'), 'sh', '-c', 'ssh-add -q alice; echo; exec cat'], {
    cwd: keys.directory,
  });
  t.after(() => sshAgent.stdin.end());
  await once(sshAgent.stdout, 'data');
  rmSync(keys.path('alice'));
  assert.match(await logIn([], 'SSH_AUTH_SOCK='), /^0 .*locked nodes will refuse this login/s);
  assert.equal(existsSync(join(alice, 'login.sig')), false);
  await logIn([], `SSH_AUTH_SOCK=${keys.path('socket')}`);
  assert.equal(await dial(), '0 hello');

  const signers = keys.write('signers', `${line}\n* cert-authority ${keys.create('ca')}\n`);
  assert.match(await site('lock', '--yes', '--signers', signers), /^0 /);
  keys.create('fido', '-t', 'ed25519-sk');
  keys.run(['-s', 'ca', '-I', 'alice', '-n', 'alice', 'fido.pub']);
  assert.match(await logIn(['--sign-with', keys.path('fido-cert.pub')], `SSH_SK_PROVIDER=${FIDO_PROVIDER}`), /^0 /);
  const forward = await hold(t);
  assert.match(await site('lock', '--yes', '--revoked', keys.path('fido.pub')), /^0 /);
  await forward.until(/was reset: .*is revoked/);
  assert.match(await site('lock', '--yes', '--revoked', keys.path('thief.pub')), /^0 /);
  await site('unlock', '--yes');
  assert.match(await site('lock', '--yes', '--signers', signers), /^0 /);
  assert.match(await dial(), /^77 .*is revoked/);
  assert.equal((await site('status')).match(/nothing: revoked/g).length, 2);
});

test('doctor names a missing list of keys, unlocking restores access, and closing always works', async () => {
  rmSync(join(agentDir, 'allowed_signers'));
  assert.match(await machine.run(['doctor', '--dir', agentDir]), /^fail +site: .*allowed_signers cannot be read/m);
  assert.equal(await site('unlock', '--yes'), '0 site berlin is open\nno node is locked\n');
  assert.equal(await dial(), '0 hello');
  const valid = readFileSync(config, 'utf8');
  writeFileSync(config, `${valid}typo: [\n`);
  assert.match(await site('close'), /^2 .*closes the whole site, but cannot confirm/);
  await eventually(dial, /closed by its owner/);
  writeFileSync(config, valid);
  await agent.stop();
  assert.match(await site('close'), /^0 .*these settings apply when the agent starts/s);
  await site('open');
  const log = await site('log');
  assert.match(log, /changed[ -]+site closed.*not running\n.*changed[ -]+site open.*not running\n/);
  assert.match(log, /refused +visitor \(published by alice\) +web:7 .*from 127\.0\.0\.1:/);
  assert.match(log, /refused +alice +web:7 .*is revoked; signed by SHA256:/);
  assert.match(log, /resumed +alice +web:7/);
  const latest = `${JSON.stringify({ time: new Date(), event: 'connected', user: 'latest' })}\n`;
  writeFileSync(join(agentDir, 'site.log'), latest.repeat(101), { flag: 'a' });
  assert.equal((await site('log', '--json')).match(/"latest"/g).length, 101);
});

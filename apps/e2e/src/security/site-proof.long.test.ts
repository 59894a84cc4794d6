/** A locked site proves itself to alice, while a thief has the server's CA key. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { once } from 'node:events';
import { cpSync, readFileSync, statSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, before, test } from 'node:test';
import { readPrivateSiteKey } from '@xylem/agent/owner/site-key';
import { Machine } from '@xylem/e2e-kit/machine';
import { pemToDer } from '@xylem/pki';
import { createSiteProof } from '@xylem/pki/signers';
import { SshKeys } from '@xylem/testkit';
import { readRootCa } from '@xylem/testkit/authority';
import { eventually } from '@xylem/testkit/eventually';
import { parse } from 'yaml';
import { startFalseSite } from './false-site.ts';

const [machine, keys] = [new Machine({ after }), new SshKeys()];
const at = (...path) => join(machine.home, ...path);
const echo = createServer((socket) => socket.on('error', () => undefined).pipe(socket)).listen(0, '127.0.0.1');
after(() => (echo.close(), keys.close()));
let root, stolenCa, signers, first;

const site = (agent, ...args) => machine.run(['site', ...args, '--dir', at(agent)]);
const lock = (agent, ...flags) => site(agent, 'lock', '--yes', '--force', '--signers', signers, ...flags);
const pin = (...args) => machine.run(['site', 'pin', ...args]);
const send = (...flags) => machine.run(['connect', 'web.berlin:7', ...flags], { input: 'secret' });
const administer = (args, input = '') => machine.run([...args, '--admin-dir', at('server', 'admin')], { input });

async function startAgent(name, ...flags) {
  const agent = await machine.agent(at('server'), name, ['--node', `web:7=127.0.0.1:${echo.address().port}`, ...flags]);
  await agent.until(/root\.reached/);
  return agent;
}

before(async () => {
  await machine.server(at('server'));
  root = parse(readFileSync(at('server', 'registry.yaml'), 'utf8')).root;
  cpSync(at('server'), at('stolen'), { recursive: true, filter: (file) => !statSync(file).isSocket() });
  stolenCa = await readRootCa({ dataDir: at('stolen') });
  keys.create('alice');
  const login = await machine.run(['login', '--password-file', at('password'), '--sign-with', keys.path('alice')]);
  signers = keys.write('signers', /^ {2}(alice namespaces=.*)$/m.exec(login)[1]);
  first = await startAgent('a1');
});

test('a client notes the key of a locked site, and warns when another machine answers', async (t) => {
  // The lane of this forward is older than the key, and is kept in use.
  const forward = machine.start(['forward', 'web.berlin:7']);
  const port = Number(/127\.0\.0\.1:(\d+)\s/.exec(await forward.until(/127\.0\.0\.1:\d+\s/))[1]);
  const useForward = () => text(connect(port, '127.0.0.1').end('secret'));
  assert.equal(await useForward(), 'secret');
  assert.match(await lock('a1'), /^0 .*created \S+site-key/s);
  // The agent needs up to a second to retire that lane.
  await eventually('a noted key', async () => {
    assert.equal(await useForward(), 'secret');
    return statSync(at('.config/xylem/noted-sites'), { throwIfNoEntry: false })?.size > 0;
  });
  assert.match(readFileSync(at('.config/xylem/noted-sites'), 'utf8'), /^berlin /);
  await forward.stop('SIGINT');
  const [, fingerprint] = /the site's key is (\S+);/.exec(await site('a1', 'status'));
  assert.equal(keys.run(['-l', '-f', at('a1', 'site-key.pub')]).split(' ')[1], fingerprint);
  assert.deepEqual(JSON.parse((await pin('--json')).slice(2)).sites, [
    { site: 'berlin', key: fingerprint, authority: false, pinned: false },
  ]);
  const thief = await startFalseSite(t, stolenCa);
  for (const offer of [{ sealed: true, siteProof: thief.ownProof }, { sealed: true }]) {
    Object.assign(thief, { offer, receivedBytes: 0 });
    assert.match(await send('--root', thief.address), /warning: site berlin may be an impostor/);
    assert.ok(thief.receivedBytes > 0, 'the false site gets the data of a user without a pin');
  }
  assert.ok((await pin('berlin')).includes(`berlin  ${fingerprint}  pinned`));
});

/** Asserts that a pinned user refuses a false site, and sends it nothing. */
async function assertRefused(t, choose, expected) {
  const thief = await startFalseSite(t, stolenCa);
  thief.offer = choose(thief);
  assert.match(await send('--root', thief.address), expected);
  // ssh's identification string would otherwise travel with the dial.
  const ssh = ['connect', '--ssh', 'web.berlin:7', '--root', thief.address];
  assert.match(await machine.run(ssh, { input: 'SSH-2.0-secret\r\n' }), expected);
  assert.equal(thief.receivedBytes, 0);
}

test('A270: another machine with its own site key receives nothing', (t) =>
  assertRefused(
    t,
    ({ ownProof }) => ({ sealed: true, siteProof: ownProof }),
    /^77 .*proved the key SHA256:\S+, but its pinned key is SHA256:.*xylem site pin berlin ssh-ed25519 AAAA/,
  ));

test('A271: a server that strips the proof receives nothing', (t) =>
  assertRefused(t, () => ({ sealed: true }), /^77 .*proved no key.*xylem site unpin berlin/));

test("A272: a server that replays the real site's proof receives nothing", (t) => {
  const [certificate] = pemToDer(readFileSync(at('a1', 'cert.pem'), 'utf8'));
  const siteProof = createSiteProof(readPrivateSiteKey(at('a1', 'site-key')), 'berlin', certificate);
  const subject = keys.write('allowed', readFileSync(at('.config/xylem/known-sites'), 'utf8'));
  const signed = `xylem-site-v1\nberlin\n${hash('sha256', certificate)}\n`;
  keys.run(
    ['-Y', 'verify', '-f', subject, '-I', 'berlin', '-n', 'xylem-site', '-s', keys.write('proof', siteProof)],
    signed,
  );
  return assertRefused(t, () => ({ sealed: true, siteProof }), /^1 .*proof of site berlin is not valid/);
});

test('A273: a server that offers an unsealed lane receives nothing, also from an unsigned login', async (t) => {
  await machine.run(['login', '--password-file', at('password'), '--no-sign']);
  await assertRefused(t, () => ({}), /^77 .*offers no end-to-end encryption/);
  await machine.run(['logout']);
  await machine.run(['login', '--password-file', at('password'), '--sign-with', keys.path('alice')]);
});

test('A274: a server that takes over a resumed connection receives nothing', async (t) => {
  const thief = await startFalseSite(t, stolenCa);
  thief.relayTo(root);
  const forward = machine.start(['forward', 'web.berlin:7', '--root', thief.address]);
  t.after(() => forward.stop('SIGINT'));
  const port = Number(/127\.0\.0\.1:(\d+)\s/.exec(await forward.until(/127\.0\.0\.1:\d+\s/))[1]);
  for (const offer of [{ sealed: true, siteProof: thief.ownProof }, { sealed: true }, {}]) {
    thief.relayTo(root);
    const socket = connect(port, '127.0.0.1');
    socket.write('first');
    assert.equal(String(await once(socket, 'data')), 'first');
    thief.offer = offer;
    thief.relayTo(undefined);
    socket.write('secret');
    await assert.rejects(once(socket, 'data'), /ECONNRESET/);
  }
  assert.equal(thief.receivedBytes, 0);
  await forward.until(/(?:was reset: .*(?:may be an impostor|offers no end-to-end encryption).*){3}/s);
});

test('A275: a server that points a short name at another site receives nothing', async (t) => {
  let arrivals = 0;
  const node = createServer((socket) => ((arrivals += 1), socket.destroy())).listen(0, '127.0.0.1');
  t.after(() => node.close());
  const input = /xylem-join\S+/.exec(await administer(['tokens', 'add', '--site', 'other']))[0];
  const flags = ['--node', `web:22=127.0.0.1:${node.address().port}`, '--dir', at('other')];
  const agent = machine.start(['join', ...flags], { input });
  t.after(() => agent.stop());
  const allow = (sites) =>
    administer(
      ['policy', 'set', '-'],
      `admins: []\nrules: [{ name: r, allow: [alice], sites: ['${sites}'], nodes: ['*'] }]`,
    );
  assert.match(await allow('other'), /^0 /);
  await eventually(() => machine.run(['ssh', 'web', 'true']), /^77 .*the server says that web is web\.other/);
  await allow('*');
  assert.match(await pin('--strict'), /strict mode refuses/);
  assert.match(await machine.run(['connect', 'web.other:22']), /^77 .*strict mode refuses/);
  assert.equal(arrivals, 0);
  await pin('--no-strict');
});

test('a delegated login inherits the pins', async (t) => {
  assert.match(await machine.run(['delegate', 'web.berlin:7', '--out', at('delegated')]), /^0 /);
  const thief = await startFalseSite(t, stolenCa);
  thief.offer = { sealed: true };
  assert.match(await send('--identity-dir', at('delegated'), '--root', thief.address), /^77 .*may be an impostor/);
});

test("a spare agent is accepted with the site's key, or with a certificate from the pinned CA", async () => {
  await first.stop();
  await startAgent('a2');
  await lock('a2');
  await eventually(send, /^77 .*may be an impostor/);
  const authority = keys.create('sites-ca');
  keys.run(['-s', 'sites-ca', '-h', '-I', 'berlin', '-n', 'berlin', at('a2', 'site-key.pub')]);
  const line = /^ {2}berlin (cert-authority.*)$/m.exec(await site('a2', 'status'))[1];
  assert.ok(authority.startsWith(line.split('" ')[1]));
  assert.match(await pin('*', ...line.replaceAll('"', '').split(' ')), /^0 .*certificates of SHA256/s);
  assert.equal(await send(), '0 secret');
  await machine.run(['site', 'unpin', '*']);
  assert.match(await lock('a2', '--site-key', at('a1', 'site-key')), /^0 .*moved \S+site-key to/s);
  await site('a2', 'unlock', '--yes');
  assert.equal(await send(), '0 secret');
});

test('A276: an agent without a lock installs no release that its signers have not signed', async () => {
  const mistaken = await machine.run(['join', '--upgrade-signers', signers, '--dir', at('a3')]);
  assert.match(mistaken, /^2 .*no key may sign releases.*the token has not been used/);
  await startAgent('a3', '--upgrade-signers', keys.write('releases', `vendor ${keys.create('vendor')}`));
  const sums = keys.write('SHA256SUMS', `${'a'.repeat(64)}  xylem-9.0.0-linux-${process.arch}.gz\n`);
  keys.run(['-Y', 'sign', '-n', 'xylem-release', '-f', 'alice', sums]);
  const upgrade = () => administer(['machines', 'upgrade', 'berlin/a3', '--from', sums]);
  await eventually(upgrade, /^1 .*requires signed upgrades, and the key \S+ is not listed/s);
});

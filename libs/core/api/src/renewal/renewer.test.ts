import assert from 'node:assert/strict';
import { once, EventEmitter } from 'node:events';
import fs, { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { joinByToken, renewIdentity } from '../joining/enrolment.ts';
import { DOMAIN, FakeEnrolmentServer } from '../testing/fake-enrolment-server.ts';
import { installIdentity, readIdentityDirectory } from '@xylem/pki';
import { AutoRenewingIdentity } from './auto-renewing-identity.ts';
import { Renewer } from './renewer.ts';

/**
 * Creates an agent that has joined a fake registry. Like the real registry, it accepts only the newest key or a retried
 * renewal.
 */
async function joined(t: TestContext, ttlMs = 3_600_000) {
  const registry = await FakeEnrolmentServer.start();
  const directory = mkdtempSync(join(tmpdir(), 'xylem-renewer-'));
  const state = { code: '', onlyIn: '', refused: 0, losesAnswer: false };
  registry.ttlMs = ttlMs;
  const as = { role: 'agent', leaf: 'berlin', name: 'a1' } as const;
  await joinByToken({ directory, addresses: [registry.address], domain: DOMAIN, token: registry.token(), as });
  let [previous, newest] = ['', registry.seen[0]?.requestedKey];
  registry.reply = (granted) => {
    const { shownKey, requestedKey } = registry.seen.at(-1) ?? assert.fail();
    assert.notEqual(shownKey, requestedKey);
    if (shownKey === newest) [previous, newest] = [shownKey, requestedKey];
    else if (shownKey !== previous || requestedKey !== newest) {
      state.refused += 1;
      return { status: 409, json: { code: 'replaced', error: 'a newer one exists', remedy: 'join' } };
    }
    return state.losesAnswer ? 'destroy' : { status: 200, json: granted };
  };
  const { openSync } = fs;
  t.mock.method(fs, 'openSync', (...args: Parameters<typeof openSync>) => {
    const fails = state.code !== '' && args[1] === 'wx' && String(args[0]).includes(state.onlyIn);
    if (fails) throw Object.assign(new Error('injected'), { code: state.code });
    return openSync(...args);
  });
  syncBuiltinESMExports();
  t.after(() => {
    t.mock.restoreAll();
    syncBuiltinESMExports();
    registry.close();
    rmSync(directory, { recursive: true, force: true });
  });
  return { registry, directory, state, addresses: [registry.address] };
}

const FAULTS = [
  { name: 'a full disk', code: 'ENOSPC', onlyIn: '' },
  { name: 'a read-only disk', code: 'EROFS', onlyIn: '' },
  { name: 'a disk with room for the next key only', code: 'ENOSPC', onlyIn: 'cert.pem' },
];

for (const { name, code, onlyIn } of FAULTS) {
  test(`with ${name}, renewals continue and a restart succeeds after any number of them`, async (t) => {
    const { directory, state, addresses } = await joined(t);
    const onDisk = readIdentityDirectory(directory).material.cert;
    Object.assign(state, { code, onlyIn });
    const certificates = new Set([onDisk]);
    for (const renewals of [1, 2, 3, 4]) {
      const restarted = new Renewer(directory);
      for (let n = 0; n < renewals; n += 1) certificates.add((await restarted.renew(addresses)).material.cert);
    }
    assert.deepEqual([certificates.size, state.refused], [11, 0]);
    assert.equal(readIdentityDirectory(directory).material.cert, onDisk);
    assert.equal(readdirSync(directory).filter((entry) => entry.startsWith('v')).length, 1);
  });

  for (const renewals of [1, 2]) {
    test(`after ${renewals} renewals with ${name}, a restart on the repaired disk returns to fresh keys`, async (t) => {
      const { registry, directory, state, addresses } = await joined(t);
      Object.assign(state, { code, onlyIn });
      const first = new Renewer(directory);
      for (let n = 0; n < renewals; n += 1) await first.renew(addresses);
      const used = new Set(registry.seen.map(({ requestedKey }) => requestedKey));
      state.code = '';
      const restarted = new Renewer(directory);
      await restarted.renew(addresses);
      const { material } = await restarted.renew(addresses);
      assert.equal(readIdentityDirectory(directory).material.cert, material.cert);
      assert.ok(!used.has(registry.seen.at(-1)?.requestedKey ?? ''));
    });
  }
}

test('an identity is not saved while the answer to its renewal is missing', async (t) => {
  const { directory, state, addresses } = await joined(t);
  state.code = 'ENOSPC';
  const renewer = new Renewer(directory);
  await renewer.renew(addresses);
  state.losesAnswer = true;
  await assert.rejects(renewer.renew(addresses));
  Object.assign(state, { code: '', losesAnswer: false });
  assert.equal(renewer.save(), false);
  await renewer.renew(addresses);
  await new Renewer(directory).renew(addresses);
  assert.equal(state.refused, 0);
});

/** Returns an identity that a later join under this name would store. */
async function joinElsewhere(t: TestContext, registry: FakeEnrolmentServer, leaf: string) {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-renewer-'));
  t.after(() => rmSync(directory, { recursive: true }));
  registry.reply = undefined;
  const as = { role: 'agent', leaf, name: 'a1' } as const;
  return joinByToken({ directory, addresses: [registry.address], domain: DOMAIN, token: registry.token(), as });
}

const RENEWALS = {
  'a service': (directory, addresses) => new Renewer(directory).renew(addresses),
  'a command': renewIdentity,
};

for (const [by, leaf, expected] of [
  ['a service', 'munich', /^leaf\/berlin/],
  ['a service', 'berlin', /^leaf\/berlin/],
  ['a command', 'munich', /now holds leaf\/munich/],
  ['a command', 'berlin', /^leaf\/berlin/],
] as const) {
  test(`a renewal by ${by} does not undo a join to ${leaf} that finished in the meantime`, async (t) => {
    const { registry, directory, addresses } = await joined(t);
    const later = await joinElsewhere(t, registry, leaf);
    registry.reply = (json) => (installIdentity(directory, later), { status: 200, json });
    assert.match(await RENEWALS[by](directory, addresses).then(({ facts }) => facts.identity, String), expected);
    assert.equal(readIdentityDirectory(directory).material.cert, later.material.cert);
    assert.equal(readdirSync(directory).filter((entry) => entry.startsWith('v')).length, 2);
  });
}

test('an unsaved identity does not undo a later join', async (t) => {
  const { registry, directory, state, addresses } = await joined(t);
  const later = await joinElsewhere(t, registry, 'munich');
  state.code = 'ENOSPC';
  const renewer = new Renewer(directory);
  await renewer.renew(addresses);
  state.code = '';
  installIdentity(directory, later);
  assert.deepEqual([renewer.save(), renewer.unsaved], [false, undefined]);
  assert.equal(readIdentityDirectory(directory).facts.identity, 'leaf/munich/agent/a1');
});

test('a running service reports an unsaved certificate, uses it, and saves it once disk space is available', async (t) => {
  const { directory, state, addresses } = await joined(t, 3_000);
  const onDisk = readIdentityDirectory(directory).material.cert;
  state.code = 'ENOSPC';
  const events = new EventEmitter();
  const keeper = new AutoRenewingIdentity({
    directory,
    addresses: () => addresses,
    onEvent: (news) => events.emit(news.kind, news),
  });
  t.after(() => keeper.close());
  events.on('replaced', () => assert.fail('it went back to the certificate on disk'));
  await once(events, 'unsaved');
  assert.match(JSON.stringify(await once(events, 'unsaved')), /no space is left.*renewals continue in memory/);
  assert.notEqual(keeper.current().cert, onDisk);
  state.code = '';
  await once(events, 'saved');
  assert.equal(readIdentityDirectory(directory).material.cert, keeper.current().cert);
});

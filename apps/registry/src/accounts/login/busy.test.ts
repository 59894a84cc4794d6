import assert from 'node:assert/strict';
import crypto from 'node:crypto';
import { syncBuiltinESMExports } from 'node:module';
import { join } from 'node:path';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { fetchPinnedRoot, logIn } from '@xylem/api';
import { Secret } from '@xylem/pki';
import { eventually } from '@xylem/testkit/eventually';
import { withExplainedDeadline } from '../../store/waits.ts';
import { openUserBench, PASSWORD } from '../../testing/user-bench.ts';
import { createTempDir, embedded } from '../../testing/world.ts';
import { PasswordHasher } from '../users/passwords.ts';

const CHEAP = { N: 16, r: 1, p: 1 };
const BUSY = { code: 'unavailable', reason: 'busy' };

/** Holds every hash back until `release` is called. `started` lists the passwords in the order of their hashes. */
function stallHashing(t) {
  const { scrypt } = crypto;
  const { promise, resolve: release } = Promise.withResolvers<void>();
  const started: string[] = [];
  const stalled = t.mock.method(crypto, 'scrypt', (...args) => {
    started.push(String(args[0]));
    void promise.then(() => scrypt(...args));
  });
  syncBuiltinESMExports();
  t.after(() => (stalled.mock.restore(), syncBuiltinESMExports()));
  return { started, release };
}

/** Runs work as a request whose deadline leaves no time for hashing. */
const inLateRequest = (work) => withExplainedDeadline(work, 400, (problem) => assert.fail(problem));

test('a login whose password check gets no CPU does not blame the store, and succeeds when repeated', async (t) => {
  const bench = await openUserBench(t, await embedded(t));
  const { pin } = await bench.putUser('alice');
  await bench.putUser('bob');
  const [addresses, domain] = [[{ host: '127.0.0.1', port: bench.registry.enrolPort }], 'xylem.internal'];
  const trust = await fetchPinnedRoot(addresses, domain, pin);
  const { started, release } = stallHashing(t);

  // Nothing listens at the second address, whose error must not end the retries.
  addresses.push({ host: '127.0.0.1', port: 1 });
  const proof = { kind: 'password', user: 'alice', password: new Secret(PASSWORD) } as const;
  const retrying = logIn({ directory: join(await createTempDir(t), 'me'), addresses, domain, trust, proof });
  await eventually(() => started.length === 1);
  const error = 'the registry is busy, and could not hash the password in time';
  assert.partialDeepStrictEqual(await bench.logIn('bob'), { status: 503, ...BUSY, error });

  release();
  assert.equal((await retrying).user, 'alice');
  assert.equal((await bench.logIn('bob')).status, 200);
  assert.equal(started.length, 2, 'a repeated login started another hash');
});

test('a hash that outlasted its request serves only the same user, password and stored hash', async (t) => {
  const hasher = new PasswordHasher(CHEAP);
  const [stored, changed] = [await hasher.hash('alice', 'right'), await hasher.hash('alice', 'changed')];
  const { started, release } = stallHashing(t);
  await assert.rejects(
    inLateRequest(() => hasher.matches('alice', 'right', stored)),
    BUSY,
  );
  await assert.rejects(
    inLateRequest(() => hasher.matches('unknown', 'guess', undefined)),
    BUSY,
  );
  await assert.rejects(
    inLateRequest(() => hasher.hash('alice', 'new')),
    BUSY,
  );
  release();
  assert.equal(await hasher.matches('alice', 'right', stored), true);
  assert.equal(await hasher.matches('unknown', 'guess', undefined), false);
  const created = await hasher.hash('alice', 'new');
  assert.deepEqual(started.splice(0), ['right', 'guess', 'new']);

  assert.equal(await hasher.matches('alice', 'wrong', stored), false);
  assert.equal(await hasher.matches('alice', 'right', changed), false);
  assert.equal(await hasher.matches('also-unknown', 'guess', undefined), false);
  assert.notEqual((await hasher.hash('bob', 'new')).salt, created.salt);
  assert.deepEqual(started, ['wrong', 'right', 'guess', 'new']);
  assert.equal(await hasher.matches('alice', 'new', created), true);
});

test('a slow hash that leaves too little time for the rest of its request serves the next attempt', async (t) => {
  const hasher = new PasswordHasher(CHEAP);
  const stored = await hasher.hash('alice', 'right');
  let now = 0;
  t.mock.method(performance, 'now', () => now);
  const { started, release } = stallHashing(t);
  const inRequest = (work) => withExplainedDeadline(work, 5_000, (problem) => assert.fail(problem));
  const [check, change] = [() => hasher.matches('alice', 'right', stored), () => hasher.hash('alice', 'new')];
  const refused = [check, change].map((work) => assert.rejects(inRequest(work), BUSY));
  await nextTurn();
  now += 4_000;
  release();
  await Promise.all(refused);
  assert.equal(await inRequest(check), true);
  await inRequest(change);
  assert.deepEqual(started, ['right', 'new']);

  // A fast hash shows that the registry has CPU time, so a request that only waited can still finish.
  const waitThenCheck = () => ((now += 4_000), hasher.matches('alice', 'wrong', stored));
  assert.equal(await inRequest(waitThenCheck), false);
});

test('both queues are bounded, and known callers are served before a flood of logins', async (t) => {
  const hasher = new PasswordHasher(CHEAP);
  const { started, release } = stallHashing(t);
  const check = (caller) => hasher.matches('alice', caller, undefined, caller);
  const queued = Array.from({ length: 2 + 32 }, () => check('anonymous'));
  await assert.rejects(check('anonymous'), BUSY);
  queued.push(...Array.from({ length: 256 }, () => check('known')));
  await assert.rejects(check('known'), BUSY);
  await nextTurn();
  assert.equal(started.length, 2);
  release();
  await Promise.all(queued);
  assert.deepEqual([started.indexOf('known'), started.lastIndexOf('known')], [2, 257]);
});

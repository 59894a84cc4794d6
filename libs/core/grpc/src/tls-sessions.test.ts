import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:net';
import type { AddressInfo } from 'node:net';
import { describe, test } from 'node:test';
import type { TestContext } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { connect } from 'node:tls';
import { LANE_PROTOCOL, openMutualTls, TlsServer } from '@xylem/connection';
import type { StreamPeer } from '@xylem/connection';
import type { TlsMaterial } from '@xylem/pki';
import { createRenewableSource, makeAuthority } from './testing/certificates.ts';

const NAME = 'p1.xylem.test';
const SERVER = { dns: [NAME], uris: ['spiffe://xylem.test/proxy/p1'] };
const CLIENT = { uris: ['spiffe://xylem.test/leaf/berlin/agent/a1'] };
const [authority, otherAuthority] = [await makeAuthority('first'), await makeAuthority('second')];

type End = 'client' | 'server';

async function createPair(t: TestContext, given: Partial<Record<End, TlsMaterial>> = {}, resumesSessions = true) {
  const client = createRenewableSource(given.client ?? (await authority.issue(CLIENT)));
  const server = createRenewableSource(given.server ?? (await authority.issue(SERVER)));
  const tls = new TlsServer(server, [LANE_PROTOCOL], 10_000, { resumesSessions });
  /** Each end as the other one saw it last. */
  const seen: Partial<Record<End, Omit<StreamPeer, 'address' | 'onEnding'>>> = {};
  const record = (end: End, { uris, notBeforeMs, notAfterMs, certificate }: StreamPeer): void => {
    seen[end] = { uris, notBeforeMs, notAfterMs, certificate };
  };
  /** The bytes that the server has read in each handshake that it accepted. */
  const sizes: number[] = [];
  const listener = createServer((raw) => {
    tls.accept(raw, 'test').then(
      ({ socket, peer }) => {
        record('client', peer);
        sizes.push(raw.bytesRead);
        socket.resume().end(socket.isSessionReused() ? 'resumed' : 'full');
      },
      () => undefined,
    );
  }).listen(0, '127.0.0.1');
  await once(listener, 'listening');
  t.after(() => listener.close());
  const { port } = listener.address() as AddressInfo;
  /** Resolves with the server's verdict. Rejects if the client refuses the server. */
  const dial = async (serverName = NAME): Promise<string> => {
    const { socket, peer } = await openMutualTls(
      { address: `127.0.0.1:${port}`, tls: client, serverName, isSameServer: true },
      LANE_PROTOCOL,
    );
    record('server', peer);
    return (await socket.toArray().catch(() => [])).join('') || 'refused';
  };
  let session: Buffer | undefined;
  /** Offers its first session forever, and checks nothing. */
  const dialUnchecked = async (): Promise<string> => {
    const socket = connect({ ...client.current(), host: '127.0.0.1', port, session, rejectUnauthorized: false });
    socket.once('session', (state: Buffer) => (session ??= state));
    return (await socket.toArray().catch(() => [])).join('') || 'refused';
  };
  for (const each of [dial, dialUnchecked])
    assert.deepEqual([await each(), await each()], ['full', resumesSessions ? 'resumed' : 'full']);
  return { port, client, server, seen, sizes, dial, dialUnchecked };
}

/** Issues credentials in whose chain one certificate expires at the given time. */
const EXPIRING: Record<string, (request: typeof CLIENT, validTo: Date) => Promise<TlsMaterial>> = {
  certificate: (request, validTo) => authority.issue({ ...request, validTo }),
  'intermediate CA': async (request, validTo) =>
    (await makeAuthority('intermediate', { parent: authority, validTo })).issue(request),
  root: async (request, validTo) => (await makeAuthority('expiring', { validTo })).issue(request),
};

for (const end of ['client', 'server'] as const) {
  test(`a replaced ${end} certificate needs a full handshake, and resumed sessions then show the new one`, async (t) => {
    const pair = await createPair(t);
    const next = await authority.issue(end === 'client' ? CLIENT : SERVER);
    pair[end].renew(next);
    assert.equal(await pair.dial(), 'full');
    const afterFull = { ...pair.seen };
    assert.equal(await pair.dial(), 'resumed');
    assert.deepEqual(pair.seen, afterFull);
    assert.deepEqual(pair.seen[end]?.certificate, new X509Certificate(next.cert).raw);
  });
}

test('a server refuses the session of a client whose root it no longer trusts', async (t) => {
  const { server, dial, dialUnchecked } = await createPair(t);
  server.renew({ ...server.current(), ca: otherAuthority.pem });
  assert.deepEqual([await dial(), await dialUnchecked()], ['refused', 'refused']);
});

test('a client refuses a server whose root it no longer trusts, although it has a session', async (t) => {
  const { client, dial } = await createPair(t);
  client.renew({ ...client.current(), ca: otherAuthority.pem });
  await assert.rejects(dial(), { reason: 'untrusted-ca' });
});

test('a handshake without ML-KEM can only resume, and only soon after one with it', async (t) => {
  const { server, sizes, dial } = await createPair(t);
  const MLKEM_KEY_BYTES = 1_184;
  const observe = async () => {
    sizes.length = 0;
    return [await dial(), ...sizes.map((bytes) => (bytes > MLKEM_KEY_BYTES ? 'hybrid' : 'short'))].join();
  };
  assert.equal(await observe(), 'resumed,short');
  server.renew({ ...server.current() });
  for (const expected of ['full,hybrid', 'resumed,hybrid', 'resumed,short']) assert.equal(await observe(), expected);
  t.mock.timers.enable({ apis: ['Date'], now: Date.now() + 10_000 });
  assert.equal(await observe(), 'resumed,hybrid');
});

test('a ticket from a refused handshake admits nobody', async (t) => {
  const { port } = await createPair(t);
  const untrusted = await otherAuthority.issue(CLIENT);
  let session: Buffer | undefined;
  for (const credentials of [untrusted, untrusted, {}]) {
    const socket = connect({ ...credentials, host: '127.0.0.1', port, session, rejectUnauthorized: false });
    socket.once('session', (state: Buffer) => (session = state));
    assert.deepEqual(await socket.toArray().catch(() => []), []);
  }
});

test('a session does not vouch for another server name', async (t) => {
  const { dial } = await createPair(t);
  for (const name of ['p2.xylem.test', 'p2.xylem.test', '127.0.0.1'])
    await assert.rejects(dial(name), { stage: 'tls' });
});

test('a server without resumption answers an offered session with a full handshake', async (t) => {
  assert.equal(await (await createPair(t, {}, false)).dial(), 'full');
});

for (const [when, stepMs] of [
  ['after an hour', 3_600_000],
  ['when the clock is set back', -600_000],
] as const) {
  test(`sessions end ${when}`, async (t) => {
    const { dial, dialUnchecked } = await createPair(t);
    t.mock.timers.enable({ apis: ['Date'], now: Date.now() + stepMs });
    assert.deepEqual([await dialUnchecked(), await dial(), await dial()], ['full', 'full', 'resumed']);
  });
}

// OpenSSL reads the system clock, so these certificates really expire.
describe('expiry', { concurrency: true }, () => {
  for (const [what, issue] of Object.entries(EXPIRING)) {
    const createExpiredPair = async (t: TestContext, end: End): ReturnType<typeof createPair> => {
      const validTo = new Date(Date.now() + 6_000);
      const expiring = await issue(end === 'client' ? CLIENT : SERVER, validTo);
      const own = { ...expiring, ca: authority.pem };
      const other = { ...(await authority.issue(end === 'client' ? SERVER : CLIENT)), ca: expiring.ca };
      const pair = await createPair(
        t,
        end === 'client' ? { client: own, server: other } : { client: other, server: own },
      );
      await delay(validTo.getTime() + 1_000 - Date.now());
      return pair;
    };

    test(`a server refuses the session of a client whose ${what} has expired`, async (t) => {
      const { dial, dialUnchecked } = await createExpiredPair(t, 'client');
      assert.deepEqual([await dialUnchecked(), await dial()], ['refused', 'refused']);
    });

    test(`a client refuses a server whose ${what} has expired, although it has a session`, async (t) => {
      await assert.rejects((await createExpiredPair(t, 'server')).dial(), /expired/);
    });
  }
});

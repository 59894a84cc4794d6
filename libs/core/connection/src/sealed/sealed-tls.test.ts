import assert from 'node:assert/strict';
import { X509Certificate, generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:net';
import type { AddressInfo, Socket } from 'node:net';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { CertificateIssuer, createRootCa, sshPublicKey } from '@xylem/pki';
import type { Identity, TlsMaterial } from '@xylem/pki';
import { createSiteProof, parseSshKey } from '@xylem/pki/signers';
import { VerifiedCertificateCache } from '@xylem/pki/statements';
import { Lane } from '../lane.ts';
import { LANE_PROTOCOL, TlsServer } from '../mutual-tls.ts';
import { InvalidSiteProofError, SessionDeclinedError, WrongSealedPeerError, openSealedLane } from './sealed-tls.ts';
import { createTicket } from './ticket.ts';

const domain = 'xylem.test';
const MINUTE_MS = 60_000;
const authority = new CertificateIssuer({ domain, root: await createRootCa(domain) });
const otherCa = new CertificateIssuer({ domain, root: await createRootCa(domain) }).ca;
/** The starts of the key shares in a ClientHello: the group, and the length of its public key. */
const KEY_SHARES = { X25519MLKEM768: '11ec04c0', X25519: '001d0020' };

async function createSource(identity: Identity, lifetimeMs: number) {
  const { ca, cert, key } = await authority.issue(identity, lifetimeMs);
  let material: TlsMaterial = { ca, cert, key: key.reveal() };
  let notify: ((material: TlsMaterial) => void) | undefined;
  return {
    current: () => material,
    onChange: (listener: typeof notify) => ((notify = listener), () => undefined),
    change(changes: Partial<TlsMaterial>): void {
      material = { ...material, ...changes };
      notify?.(material);
    },
  };
}

/** Returns a user and an agent that have completed three handshakes. The user's certificate expires first. */
async function createPair(t: TestContext, resumesSessions = true) {
  t.mock.timers.enable({ apis: ['Date'], now: Date.now() });
  const user = await createSource({ kind: 'user', user: 'alice' }, 10 * MINUTE_MS);
  const agent = await createSource({ kind: 'agent', leaf: 'berlin', agent: 'a1' }, 20 * MINUTE_MS);
  const server = new TlsServer(agent, [LANE_PROTOCOL], 10_000, { resumesSessions });
  const accepted: string[] = [];
  const serve = async (raw: Socket): Promise<void> => {
    await once(raw, 'readable');
    const hello: Buffer = raw.read();
    raw.unshift(hello);
    const secured = await server.accept(raw, 'test').catch(() => undefined);
    if (secured === undefined) return;
    // Revocations and locks are checked against this certificate.
    assert.deepEqual(secured.peer.certificate, new X509Certificate(user.current().cert).raw);
    // Forward secrecy: psk_key_exchange_modes offers only psk_dhe_ke (RFC 8446, 4.2.9).
    assert.ok(hello.includes('002d00020101', 0, 'hex'));
    const [group] = Object.entries(KEY_SHARES).find(([, start]) => hello.includes(start, 0, 'hex')) ?? [];
    accepted.push(`${secured.socket.isSessionReused() ? 'resumed' : 'full'} ${group}`);
    new Lane(secured.socket).send({ $case: 'outcome', value: { code: 0, detail: '', via: [] } });
  };
  const listener = createServer((raw) => void serve(raw)).listen(0, '127.0.0.1');
  await once(listener, 'listening');
  t.after(() => listener.close());
  const route = { address: `127.0.0.1:${(listener.address() as AddressInfo).port}`, serverName: `p1.${domain}` };
  const certificates = new VerifiedCertificateCache({ domain, eku: 'client' }, 1);
  /** Resolves with the handshakes that the agent has accepted since the last result. */
  const dial = async (leaf = 'berlin', siteProof?: string): Promise<string> => {
    const { lane, proof } = await openSealedLane({
      ...route,
      tls: user,
      ticket: createTicket(),
      certificates,
      leaf,
      agent: 'a1',
      siteProof,
    });
    assert.equal(proof === undefined, siteProof === undefined);
    await lane.next(10_000);
    lane.close();
    return accepted.splice(0).join() || 'refused';
  };
  return { user, agent, dial, first: [await dial(), await dial(), await dial()] };
}

test('only a session that began with ML-KEM continues without it', async (t) => {
  const { agent, dial, first } = await createPair(t);
  assert.deepEqual(first, ['full X25519MLKEM768', 'resumed X25519', 'resumed X25519']);
  agent.change({});
  await assert.rejects(dial(), SessionDeclinedError);
  assert.deepEqual([await dial(), await dial(), await dial()], first);
  t.mock.timers.tick(10_000);
  assert.equal(await dial(), 'resumed X25519MLKEM768');
});

test('an agent that resumes no sessions always gets ML-KEM', async (t) => {
  assert.deepEqual(new Set((await createPair(t, false)).first), new Set(['full X25519MLKEM768']));
});

test('a session does not vouch for another site', async (t) => {
  await assert.rejects((await createPair(t)).dial('paris'), WrongSealedPeerError);
});

for (const resumesSessions of [true, false])
  test(`a site's proof must be for the other end of a ${resumesSessions ? 'resumed' : 'new'} session`, async (t) => {
    const { user, agent, dial } = await createPair(t, resumesSessions);
    const { privateKey, publicKey } = generateKeyPairSync('ed25519');
    const prove = (site: string, { cert }: TlsMaterial): string =>
      createSiteProof({ privateKey, key: parseSshKey(sshPublicKey(publicKey)) }, site, new X509Certificate(cert).raw);
    assert.match(await dial('berlin', prove('berlin', agent.current())), resumesSessions ? /^resumed/ : /^full/);
    for (const proof of [prove('berlin', user.current()), prove('paris', agent.current()), ''])
      await assert.rejects(dial('berlin', proof), InvalidSiteProofError);
  });

test('a session ends when either certificate expires', async (t) => {
  const { dial } = await createPair(t);
  t.mock.timers.tick(11 * MINUTE_MS);
  assert.equal(await dial(), 'refused');
  t.mock.timers.tick(30 * MINUTE_MS);
  await assert.rejects(dial(), WrongSealedPeerError);
});

test('a session ends when the client stops trusting the CA', async (t) => {
  const { user, dial } = await createPair(t);
  user.change({ ca: otherCa });
  await assert.rejects(dial(), WrongSealedPeerError);
});

test('a session ends when the agent stops trusting the CA', async (t) => {
  const { agent, dial } = await createPair(t);
  agent.change({ ca: otherCa });
  await assert.rejects(dial(), SessionDeclinedError);
  assert.equal(await dial(), 'refused');
});

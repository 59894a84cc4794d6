import assert from 'node:assert/strict';
import { duplexPair } from 'node:stream';
import { test } from 'node:test';
import { Lane, SessionDeclinedError, outcomeToWire } from '@xylem/connection';
import { CertificateIssuer, createRootCa } from '@xylem/pki';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { RouteLostError } from './dial-errors.ts';
import { isConnected } from './dial-exchange.ts';
import { DialRequests } from './dial-requests.ts';

const domain = 'xylem.test';
const authority = new CertificateIssuer({ domain, root: await createRootCa(domain) });
const { ca, cert, key } = await authority.issue({ kind: 'user', user: 'alice' }, 3_600_000);
const material = { ca, cert, key: key.reveal() };
const DIAL = { target: { leaf: 'berlin', node: 'echo', port: 7 }, traceparent: '', timeoutMs: WAIT_MS };

/** Returns a lane whose other end grants the first request. */
function openGrantingLane(): Lane {
  const [near, far] = duplexPair();
  const peer = new Lane(far);
  const value = { code: outcomeToWire('connected'), detail: '', via: ['p1', 'a1'], sealed: true };
  void peer.next(WAIT_MS).then(() => peer.send({ $case: 'outcome', value }));
  return new Lane(near);
}

function createRequests(declines: number) {
  const counts = { tickets: 0 };
  const nothing = (): undefined => undefined;
  const open = async (): Promise<Lane> => {
    counts.tickets += 1;
    if (counts.tickets <= declines) throw new SessionDeclinedError('declined');
    return openGrantingLane();
  };
  const lanes = {
    take: async () => openGrantingLane(),
    entryOf: () => 'p1',
    paceSealed: (_target: unknown, setUp: () => unknown) => setUp(),
    preconnector: { start: nothing },
    reuse: { run: (_lane: Lane, request: () => unknown) => request() },
    sealed: { open, take: nothing, proofOf: nothing, agentOf: () => 'a1', controlLaneOf: nothing },
  };
  const config = { domain, identityDir: import.meta.dirname };
  const tls = { current: () => material, notAfterMs: () => Infinity };
  const deps = { config, tls, lanes, sites: { observe: nothing, check: nothing }, reusesLanes: true };
  return { counts, requests: new DialRequests(deps as never) };
}

test('a declined TLS session is followed by a new ticket, and does not count as a lost route', async () => {
  const { counts, requests } = createRequests(1);
  assert.ok(isConnected(await requests.exchange(DIAL)));
  assert.equal(counts.tickets, 2);
});

test('an agent that keeps declining does not cause a loop', async () => {
  const { counts, requests } = createRequests(Infinity);
  await assert.rejects(requests.exchange(DIAL), RouteLostError);
  assert.equal(counts.tickets, 2);
});

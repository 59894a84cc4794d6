import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { Lane } from '@xylem/connection';
import { CertificateIssuer, createRootCa, sshPublicKey } from '@xylem/pki';
import { formatSiteLine, parseSshKey } from '@xylem/pki/signers';
import { carry } from '@xylem/wire';
import { DialRequests } from './dial-requests.ts';
import { SiteGuard } from './site-guard.ts';

const domain = 'xylem.test';
const issuer = new CertificateIssuer({ domain, root: await createRootCa(domain) });
const issued = await issuer.issue({ kind: 'user', user: 'alice' }, 3_600_000);
const login = { ca: issued.ca, cert: issued.cert, key: issued.key.reveal() };
const key = parseSshKey(sshPublicKey(generateKeyPairSync('ed25519').publicKey));
const proof = { key, namespace: 'xylem-site' };
const target = { leaf: 'berlin', node: 'web', port: 22 };

/** Returns the requests of a user who by default has pinned the site, and the lanes on which they were sent. */
function setUp(t, { sealed = true, offered, idle = [], isPinned = true, needsSeal = false }) {
  const identityDir = mkdtempSync(join(tmpdir(), 'xylem-dial-requests-'));
  t.after(() => rmSync(identityDir, { recursive: true }));
  if (isPinned) writeFileSync(join(identityDir, 'known-sites'), formatSiteLine('berlin', key));
  const sent = [];
  const ignore = () => undefined;
  const value = { code: carry.OutcomeCode.OUTCOME_CODE_CONNECTED, via: [], sealed, receivedBytes: 0n };
  const denial = { code: carry.OutcomeCode.OUTCOME_CODE_DENIED, detail: '', denialReason: 'seal-required' };
  const createLane = (name, own) =>
    Object.assign(Object.create(Lane.prototype), {
      proof: own,
      send: (open) => sent.push(open.value.seal ? 'grant' : name),
      next: async () => ({ $case: 'outcome', value: needsSeal && sent.length === 1 ? denial : value }),
      close: ignore,
      reset: ignore,
    });
  const lanes = {
    take: async () => createLane('unsealed'),
    entryOf: () => 'p1',
    paceSealed: (_, open) => open(),
    freeAfterwards: ignore,
    put: ignore,
    paths: { find: ignore, forget: ignore },
    preconnector: { start: ignore },
    reuse: { run: (_, send) => send() },
    sealed: {
      take: (_, accepts) => idle.filter(accepts).map((each) => createLane('idle', each))[0],
      open: async () => createLane('sealed', offered),
      proofOf: (lane) => lane.proof,
      agentOf: () => 'a1',
      controlLaneOf: ignore,
    },
  };
  const tls = { current: () => login, notAfterMs: () => Infinity };
  const sites = new SiteGuard(identityDir, ignore);
  return { requests: new DialRequests({ config: { identityDir, domain }, tls, lanes, sites }), sent };
}

const dial = (requests, wantsHostKey = true) =>
  requests.exchange({ target, timeoutMs: 1_000, wantsHostKey }).then(
    () => 'connected',
    (error) => error.message,
  );
const resume = (isSealed) => async (requests) => {
  const result = await requests.resumePath(target, {}, 'a1', isSealed).resume({ attempt: 1, receivedBytes: 0 });
  return result.detail ?? result.kind;
};

const UNSEALED = /^root proxy p1 offers no end-to-end encryption .* no data was sent; upgrade the agent of site berlin/;

for (const [name, act, server, expected, lanes] of [
  ['a proof', dial, { offered: proof }, /^connected/, 'grant,sealed'],
  ['no proof', dial, {}, /impostor/, 'grant'],
  ['an unsealed lane', dial, { sealed: false }, UNSEALED, 'grant'],
  ['an idle lane with a proof', dial, { idle: [proof] }, /^connected/, 'idle'],
  ['an idle lane from before the key', dial, { idle: [undefined], offered: proof }, /^connected/, 'grant,sealed'],
  ['a resumption without a proof', resume(true), {}, /impostor/, 'grant'],
  ['a resumption on an unsealed lane', resume(true), { sealed: false }, UNSEALED, 'grant'],
  ['a resumption of an unsealed connection', resume(false), {}, /impostor/, ''],
] as const)
  test(`what a pinned user sends on ${name}`, async (t) => {
    const { requests, sent } = setUp(t, server);
    assert.match(await act(requests), expected);
    assert.equal(sent.join(), lanes);
  });

for (const [name, act, server, expected, lanes] of [
  ['a dial', (requests) => dial(requests, false), {}, UNSEALED, 'grant'],
  ['a resumption', resume(true), {}, UNSEALED, 'grant'],
  ['ssh, which checks the host key itself', dial, {}, /^connected/, 'unsealed'],
  ['ssh under a seal rule', dial, { needsSeal: true }, UNSEALED, 'unsealed,grant'],
] as const)
  test(`what a user without a pin sends to a root proxy that ignores seal: ${name}`, async (t) => {
    const { requests, sent } = setUp(t, { ...server, sealed: false, isPinned: false });
    assert.match(await act(requests), expected);
    assert.equal(sent.join(), lanes);
  });

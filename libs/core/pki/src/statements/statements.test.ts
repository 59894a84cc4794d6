import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import { before, describe, it } from 'node:test';
import { inflateRawSync } from 'node:zlib';
import type { Policy } from '@xylem/policy';
import { CompactSign, decodeJwt } from 'jose';
import { CertificateIssuer } from '../certificates/issuer.ts';
import { createRootCa } from '../certificates/root.ts';
import { membershipDigest } from './digest.ts';
import { StatementError, StatementSigner } from './signer.ts';
import { StatementVerifier } from './verifier.ts';
import type { LeafPolicy, SessionStatement } from './types.ts';

const DOMAIN = 'xylem.internal';
const HOUR_MS = 3_600_000;
const SESSION: SessionStatement = {
  user: 'alice',
  proxy: 'p1',
  login: '0123456789abcdef',
  loginAtMs: 1_700_000_000_000,
  key: Buffer.from('a public key'),
};
const MINUTE_MS = 60_000;
const POLICY: Policy = {
  groups: new Map([['dba', ['alice', 'bob']]]),
  admins: [],
  rules: [
    {
      name: 'databases',
      effect: 'allow',
      subjects: [{ kind: 'everyone' }, { kind: 'group', group: 'dba' }],
      leaves: ['berlin'],
      targets: [
        { node: 'bastion', ports: undefined },
        { node: 'db-*', ports: [5432] },
      ],
    },
  ],
  cutOpenConnections: true,
};

let authority: CertificateIssuer;
let nowMs: number;
let trust: string;
const now = (): number => nowMs;

function signerOf(issuer: CertificateIssuer): StatementSigner {
  return new StatementSigner({ issuer: () => issuer, now });
}

function verifier(): StatementVerifier {
  return new StatementVerifier({ domain: DOMAIN, trust: () => trust, now });
}

async function refusalOf(text: string, using = verifier()): Promise<string> {
  const verdict = await using.session(text);
  return verdict.kind === 'refused' ? verdict.detail : 'verified';
}

/** Signs a statement with an arbitrary header and claims, as a registry would. */
async function forged(header: Record<string, unknown>, claims: unknown, key = authority.signingKey): Promise<string> {
  const payload = Buffer.from(typeof claims === 'string' ? claims : JSON.stringify(claims));
  return new CompactSign(payload).setProtectedHeader({ alg: 'ES256', typ: 'xylem-session+jwt', ...header }).sign(key);
}

before(async () => {
  authority = new CertificateIssuer({ domain: DOMAIN, root: await createRootCa(DOMAIN) });
  nowMs = Date.now();
  trust = authority.ca;
});

describe('a signed statement', () => {
  it('verifies: a session', async () => {
    const verdict = await verifier().session(signerOf(authority).session(SESSION, 10 * MINUTE_MS));
    assert.ok(verdict.kind === 'verified');
    assert.deepEqual(verdict.content, SESSION);
    assert.equal(verdict.expiresAtMs - verdict.issuedAtMs, 10 * MINUTE_MS);
  });

  it('verifies: the policy of a leaf cluster', async () => {
    const policy: LeafPolicy = {
      leaf: 'berlin',
      revision: 2n ** 64n - 1n,
      policyVersion: 7,
      policy: POLICY,
      revoked: new Map([['user/alice', 5]]),
    };
    const verdict = await verifier().leafPolicy(signerOf(authority).leafPolicy(policy, 15 * MINUTE_MS));
    assert.deepEqual(verdict.kind === 'verified' && verdict.content, policy);
  });

  it('has the revocations but no rules in the legacy form, which this release refuses', async () => {
    const revoked = new Map([['proxy/p1', 5]]);
    const signed = { leaf: 'berlin', revision: 2n, policyVersion: 7, policy: POLICY, revoked };
    const statement = signerOf(authority).leafPolicy(signed, MINUTE_MS, 'legacy');
    const { iat: _iat, exp: _exp, policy, ...claims } = decodeJwt(statement);
    assert.deepEqual(claims, { aud: 'leaf/berlin', rev: '2', pol: 7, revoked: [...revoked] });
    assert.equal(
      inflateRawSync(Buffer.from(policy, 'base64')).toString(),
      '{"admins":[],"cutOpenConnections":true,"groups":{},"rules":[]}',
    );
    assert.equal((await verifier().leafPolicy(statement)).kind, 'refused');
  });

  it('verifies: membership, extremes included', async () => {
    const statement = { revision: 2n ** 64n - 1n, sha256: membershipDigest('p1@0000000000000007:ready') };
    const verdict = await verifier().membership(signerOf(authority).membership(statement, HOUR_MS));
    assert.deepEqual(verdict.kind === 'verified' && verdict.content, statement);
  });

  it('is not accepted as another kind', async () => {
    const membership = signerOf(authority).membership({ revision: 2n, sha256: membershipDigest('') }, HOUR_MS);
    assert.match(await refusalOf(membership), /not a xylem-session\+jwt/);
    const session = signerOf(authority).session(SESSION, MINUTE_MS);
    assert.equal((await verifier().leafPolicy(session)).kind, 'refused');
    assert.equal((await verifier().membership(session)).kind, 'refused');
  });
});

describe('a statement is rejected', () => {
  it('when it is malformed or too long', async () => {
    for (const text of ['', 'x', '..', 'a.b.c', '\0', `${'a'.repeat(130_000)}.b.c`]) {
      assert.notEqual(await refusalOf(text), 'verified');
    }
  });

  it('when no trusted root signed it', async () => {
    const other = new CertificateIssuer({ domain: DOMAIN, root: await createRootCa(DOMAIN) });
    assert.match(await refusalOf(signerOf(other).session(SESSION, 30_000)), /not signed by a trusted root CA/);
    const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
    assert.match(await refusalOf(await forged({}, {}, privateKey)), /not signed by a trusted root CA/);
  });

  it('as soon as its root becomes untrusted, even if it was verified before', async () => {
    const text = signerOf(authority).membership({ revision: 2n, sha256: membershipDigest('') }, HOUR_MS);
    const using = verifier();
    assert.equal((await using.membership(text)).kind, 'verified');
    trust = new CertificateIssuer({ domain: DOMAIN, root: await createRootCa(DOMAIN) }).ca;
    assert.equal((await using.membership(text)).kind, 'refused');
    trust = authority.ca;
    assert.equal((await using.membership(text)).kind, 'verified');
  });

  it('when a single bit of it was changed', async () => {
    const text = signerOf(authority).session(SESSION, 30_000);
    const using = verifier();
    const [header = '', payload = '', signature = ''] = text.split('.');
    const flipped = (part: string): string => `${part.slice(0, 40)}${part[40] === 'A' ? 'B' : 'A'}${part.slice(41)}`;
    for (const changed of [
      [flipped(header), payload, signature],
      [header, flipped(payload), signature],
      [header, payload, flipped(signature)],
      [header, payload, ''],
    ])
      assert.notEqual(await refusalOf(changed.join('.'), using), 'verified');
  });

  it('when its header has extra or incorrect fields', async () => {
    for (const header of [
      { kid: 'x' },
      { jwk: {} },
      { jku: 'https://example.com' },
      { typ: 'JWT' },
      { typ: undefined },
      { x5c: [] },
    ]) {
      assert.match(await refusalOf(await forged(header, {})), /header|is not a/, JSON.stringify(header));
    }
    const none = `${Buffer.from('{"alg":"none","typ":"xylem-session+jwt"}').toString('base64url')}.e30.`;
    assert.match(await refusalOf(none), /header/);
  });

  it('when a claim is missing, malformed or unknown', async () => {
    const iat = Math.floor(nowMs / 1_000);
    const good = {
      iat,
      exp: iat + 30,
      sub: 'user/alice',
      aud: 'proxy/p1',
      jti: 'login-1',
      auth_time: iat,
      key: 'AAAA',
    };
    assert.equal(await refusalOf(await forged({}, good)), 'verified');
    for (const key of Object.keys(good)) {
      assert.match(await refusalOf(await forged({}, { ...good, [key]: undefined })), /claims/, key);
    }
    for (const changes of [
      { extra: 1 },
      { sub: 'alice' },
      { sub: 'user/' },
      { sub: 'user/..' },
      { aud: 'p1' },
      { aud: ['proxy/p1'] },
      { aud: 'proxy/*' },
      { key: '!' },
      { key: 'A'.repeat(1_000) },
      { auth_time: '0' },
      { jti: '' },
      { exp: `${good.exp}` },
      { iat: -1 },
    ])
      assert.match(await refusalOf(await forged({}, { ...good, ...changes })), /claims/, JSON.stringify(changes));
    for (const text of ['', '[]', 'null', '{', '1'])
      assert.notEqual(await refusalOf(await forged({}, text)), 'verified');
    assert.match(await refusalOf(await forged({}, { ...good, exp: iat + 901 })), /lifetime/);
    assert.match(await refusalOf(await forged({}, { ...good, exp: iat })), /lifetime/);
  });

  it('outside its validity period, allowing one minute of clock skew', async () => {
    const text = signerOf(authority).session(SESSION, 30_000);
    const at = nowMs;
    for (const [shiftMs, expected] of [
      [-55_000, 'verified'],
      [-65_000, 'future'],
      [85_000, 'verified'],
      [95_000, 'expired'],
    ] as const) {
      nowMs = at + shiftMs;
      assert.match(await refusalOf(text), new RegExp(expected), `${shiftMs} ms`);
    }
    nowMs = at;
  });
});

it('a signer refuses to create a statement that verifiers would reject', async () => {
  const signer = signerOf(authority);
  for (const lifetimeMs of [0, -1, Number.NaN, 15 * MINUTE_MS + 1])
    assert.throws(() => signer.session(SESSION, lifetimeMs), StatementError);
});

it('a signer switches to the next root', async () => {
  let current = authority;
  const signer = new StatementSigner({ issuer: () => current, now });
  current = new CertificateIssuer({ domain: DOMAIN, root: await createRootCa(DOMAIN) });
  assert.match(await refusalOf(signer.session(SESSION, 30_000)), /not signed by a trusted root CA/);
});

import assert from 'node:assert/strict';
import { createServer } from 'node:http';
import { before, describe, it } from 'node:test';
import type { TestContext } from 'node:test';
import { signOnSecrets } from '@xylem/api';
import { generatePrivateKey, createCsr, csrKeyFingerprint } from '@xylem/pki';
import { SignJWT, exportJWK, exportSPKI, generateKeyPair } from 'jose';
import type { CryptoKey, JWK, JWTPayload } from 'jose';
import type { OidcSettings } from '../../config/oidc-settings.ts';
import { OidcRelyingParty } from './oidc.ts';
import { OidcError } from './oidc-error.ts';
import type { ExternalIdentity } from './oidc-identity.ts';

const SALT = 's'.repeat(43);

type IdTokenResult =
  | ({ readonly kind: 'identity' } & ExternalIdentity)
  | { readonly kind: OidcError['kind']; readonly detail: string };

/** Returns a verifier that reports a refusal as a value. */
function createVerifier(settings: OidcSettings) {
  const party = new OidcRelyingParty(settings);
  const verify = async (token: string, salt: string, request: string): Promise<IdTokenResult> => {
    try {
      return { kind: 'identity', ...(await party.verifyIdToken(token, salt, request)) };
    } catch (error) {
      assert.ok(error instanceof OidcError, String(error));
      return { kind: error.kind, detail: error.message };
    }
  };
  return { verify };
}

/** A fake OpenID provider whose keys and JWKS responses the test controls. */
interface Provider {
  readonly issuer: string;
  keys: JWK[];
  /** Overrides the JWKS response. */
  instead: { readonly status: number; readonly text: string } | undefined;
}

async function openProvider(t: TestContext): Promise<Provider> {
  const provider: { issuer: string } & Omit<Provider, 'issuer'> = { issuer: '', keys: [], instead: undefined };
  const server = createServer(({ url }, response) => {
    const { issuer, keys, instead } = provider;
    const answer = url === '/jwks' ? { keys } : { issuer, jwks_uri: `${issuer}/jwks` };
    const { status, text } = (url === '/jwks' ? instead : undefined) ?? { status: 200, text: JSON.stringify(answer) };
    response.writeHead(status, { 'content-type': 'application/json' }).end(text);
  });
  await new Promise<void>((ready) => server.listen(0, '127.0.0.1', ready));
  t.after(() => server.close());
  const bound = server.address();
  assert.ok(bound !== null && typeof bound === 'object');
  provider.issuer = `http://127.0.0.1:${bound.port}`;
  return provider;
}

interface Key {
  readonly privateKey: CryptoKey;
  readonly publicKey: CryptoKey;
  readonly jwk: JWK;
}

async function makeKey(kid: string): Promise<Key> {
  const { privateKey, publicKey } = await generateKeyPair('ES256', { extractable: true });
  return { privateKey, publicKey, jwk: { ...(await exportJWK(publicKey)), kid, alg: 'ES256', use: 'sig' } };
}

describe('an ID token', () => {
  let request = '';
  let nonce = '';
  before(async () => {
    ({ request } = createCsr(generatePrivateKey()));
    ({ nonce } = signOnSecrets(await csrKeyFingerprint(request), SALT));
  });

  async function open(t: TestContext, change: Partial<OidcSettings> = {}) {
    const provider = await openProvider(t);
    const key = await makeKey('k1');
    provider.keys = [key.jwk];
    const verifier = createVerifier({
      issuer: provider.issuer,
      clientId: 'xylem',
      userClaim: 'email',
      groupsClaim: undefined,
      scopes: ['openid'],
      ...change,
    });
    const claimsOf = (claims: JWTPayload): JWTPayload => {
      const now = Math.floor(Date.now() / 1_000);
      const usual = { iss: provider.issuer, aud: 'xylem', sub: 's', iat: now, exp: now + 60, nonce };
      return { ...usual, email: 'carol@example.com', email_verified: true, ...claims };
    };
    const sign = (claims: JWTPayload, by: Key = key, kid = 'k1'): Promise<string> =>
      new SignJWT(claimsOf(claims)).setProtectedHeader({ alg: 'ES256', kid }).sign(by.privateKey);
    const verify = async (claims: JWTPayload, by?: Key, kid?: string): Promise<IdTokenResult> =>
      verifier.verify(await sign(claims, by, kid), SALT, request);
    return { provider, key, verifier, sign, verify, claimsOf };
  }

  it('identifies a user by email address only if the provider has verified it', async (t) => {
    const { verify } = await open(t);
    for (const [verified, kind] of [
      [true, 'identity'],
      ['true', 'identity'],
      [undefined, 'refused'],
      [false, 'refused'],
      ['false', 'refused'],
      [1, 'refused'],
      ['', 'refused'],
      [null, 'refused'],
    ] as const) {
      assert.equal((await verify({ email_verified: verified })).kind, kind, String(verified));
    }
  });

  it('needs no verification flag for a claim that the provider assigns', async (t) => {
    const { verify } = await open(t, { userClaim: 'preferred_username' });
    const claims = { preferred_username: 'carol', email_verified: undefined };
    assert.equal((await verify(claims)).kind, 'identity');
    assert.equal((await verify({ ...claims, preferred_username_verified: 'false' })).kind, 'refused');
  });

  it('is rejected if the name only matches another after Unicode case folding', async (t) => {
    const { verify } = await open(t);
    const verdict = await verify({ email: 'Carol@Example.com' });
    assert.ok(verdict.kind === 'identity' && verdict.user === 'carol@example.com');
    // U+212A, the Kelvin sign, is a `k` in lower case.
    for (const email of ['\u212Aate@example.com', 'k\u0131m@example.com', 'İ@example.com']) {
      assert.equal((await verify({ email })).kind, 'refused', email);
    }
  });

  it('may name a user by any ordinary e-mail address', async (t) => {
    const { verify } = await open(t, { groupsClaim: 'groups' });
    for (const email of ["sean.o'brien@example.com", 'first+tag@example.com']) {
      const verdict = await verify({ email, groups: [] });
      assert.deepEqual(verdict.kind === 'identity' && [verdict.user, verdict.groups], [email, []]);
    }
  });

  it('keeps every group, whatever the shape of the claim', async (t) => {
    const names = ['R&D', 'Geschäftsführung', 'CN=Ops,OU=G,DC=corp', 'Team (EU)'];
    for (const [groupsClaim, claims, expected] of [
      ['groups', { groups: 'contractors' }, ['contractors']],
      ['groups', { groups: names }, names],
      ['groups', { groups: [42, 'Gescha\u0308ft'] }, ['42', 'Geschäft']],
      ['realm_access.roles', { realm_access: { roles: ['ops'] } }, ['ops']],
      ['https://a.example/claims.roles', { 'https://a.example/claims': { roles: ['ops'] } }, ['ops']],
      ['resource_access.xylem.example.roles', { resource_access: { 'xylem.example': { roles: ['ops'] } } }, ['ops']],
      ['https://a.example/groups', { 'https://a.example/groups': ['ops'] }, ['ops']],
    ] as const) {
      const verdict = await (await open(t, { groupsClaim })).verify(claims);
      assert.deepEqual(verdict.kind === 'identity' && verdict.groups, expected);
    }
  });

  it('leaves the groups unknown if the claim is missing, unless requireGroupsClaim is false', async (t) => {
    for (const [settings, claims, expected] of [
      [{ groupsClaim: 'groups' }, {}, undefined],
      [{ groupsClaim: 'groups' }, { groups: null }, undefined],
      [{ groupsClaim: 'realm_access.roles' }, { realm_access: {} }, undefined],
      [{ groupsClaim: 'groups' }, { groups: [] }, []],
      [{ groupsClaim: 'groups', requireGroupsClaim: false }, {}, []],
      [{}, {}, []],
    ] as const) {
      const verdict = await (await open(t, settings)).verify(claims);
      assert.deepEqual(verdict.kind === 'identity' && verdict.groups, expected);
    }
  });

  it('is refused when the groups are unknown', async (t) => {
    const { verify } = await open(t, { groupsClaim: 'groups', requireGroupsClaim: true });
    for (const [claims, cause] of [
      [{ _claim_names: { groups: 'src1' }, _claim_sources: { src1: { endpoint: 'https://a.example' } } }, /overage/],
      [{ hasgroups: true }, /overage/],
      [{ groups: [{ name: 'contractors' }] }, /must be a string or a list of strings/],
      [{ groups: ['ops', 'a\nb'] }, /invalid group name/],
      [{}, /is missing/],
    ] as const) {
      const verdict = await verify(claims);
      assert.match(verdict.kind === 'refused' ? verdict.detail : verdict.kind, cause);
    }
  });

  it('is rejected if it is unsigned, signed with another key, or signed with the public key as an HMAC secret', async (t) => {
    const { verify, verifier, key, claimsOf } = await open(t);
    const secret = new TextEncoder().encode(await exportSPKI(key.publicKey));
    for (const alg of ['HS256', 'HS512']) {
      const forged = await new SignJWT(claimsOf({})).setProtectedHeader({ alg, kid: 'k1' }).sign(secret);
      assert.equal((await verifier.verify(forged, SALT, request)).kind, 'refused', alg);
    }
    assert.equal((await verify({}, await makeKey('k1'))).kind, 'refused');
    const own = await makeKey('k1');
    const embedded = await new SignJWT(claimsOf({}))
      .setProtectedHeader({ alg: 'ES256', jwk: own.jwk })
      .sign(own.privateKey);
    assert.equal((await verifier.verify(embedded, SALT, request)).kind, 'refused');
  });

  it('is valid only for one key and salt', async (t) => {
    const { verifier, sign } = await open(t);
    const token = await sign({});
    const other = createCsr(generatePrivateKey());
    assert.equal((await verifier.verify(token, SALT, other.request)).kind, 'refused');
    assert.equal((await verifier.verify(token, 't'.repeat(43), request)).kind, 'refused');
    assert.equal((await verifier.verify(token, SALT, 'no request')).kind, 'refused');
    assert.equal((await verifier.verify(token, SALT, request)).kind, 'identity');
  });

  it('fails as temporarily unavailable while the provider serves invalid keys', async (t) => {
    const { provider, verify } = await open(t);
    for (const instead of [
      { status: 500, text: 'oops' },
      { status: 200, text: '<html>' },
      { status: 200, text: '{"keys":1}' },
      { status: 302, text: '' },
    ]) {
      provider.instead = instead;
      assert.equal((await verify({})).kind, 'unavailable', JSON.stringify(instead));
    }
    provider.instead = undefined;
    assert.equal((await verify({})).kind, 'identity');
  });

  it('may omit the key ID although the provider publishes several keys', async (t) => {
    const { provider, key, verifier, claimsOf } = await open(t);
    provider.keys = [(await makeKey('k2')).jwk, key.jwk];
    const token = await new SignJWT(claimsOf({})).setProtectedHeader({ alg: 'ES256' }).sign(key.privateKey);
    assert.equal((await verifier.verify(token, SALT, request)).kind, 'identity');
  });

  it('is accepted within the tolerated clock skew, and otherwise the error names the skew', async (t) => {
    const ahead = (seconds: number): JWTPayload => {
      const iat = Math.floor(Date.now() / 1_000) + seconds;
      return { iat, nbf: iat, exp: iat + 60 };
    };
    const { verify } = await open(t);
    assert.equal((await verify(ahead(50))).kind, 'identity');
    for (const [seconds, expected] of [
      [200, /issued (?:1\d\d|200) s in the future by the registry's clock.*oidc\.clockSkewMs/],
      [-200, /has expired.*issued 2\d\d s ago/],
    ] as const) {
      const verdict = await verify(ahead(seconds));
      assert.match(verdict.kind === 'refused' ? verdict.detail : verdict.kind, expected);
    }
    assert.equal((await (await open(t, { clockSkewMs: 300_000 })).verify(ahead(200))).kind, 'identity');
  });

  it('reports how the provider authenticated the user', async (t) => {
    const { verify } = await open(t);
    for (const [claims, expected] of [
      [
        { amr: ['pwd', 'otp'], acr: 'gold', auth_time: 1_700_000_000 },
        { amr: ['pwd', 'otp'], acr: 'gold', authTimeMs: 1_700_000_000_000 },
      ],
      [
        { amr: 'pwd', acr: 2, auth_time: 'now' },
        { amr: ['pwd'], acr: undefined, authTimeMs: undefined },
      ],
      [{}, { amr: [], acr: undefined, authTimeMs: undefined }],
    ] as const) {
      const verdict = await verify(claims);
      assert.deepEqual(verdict.kind === 'identity' && verdict.authentication, expected);
    }
  });

  it('may be signed with any of the published keys', async (t) => {
    const { provider, key, verify } = await open(t);
    const next = await makeKey('k2');
    provider.keys = [next.jwk, key.jwk];
    assert.equal((await verify({}, next, 'k2')).kind, 'identity');
    assert.equal((await verify({}, key, 'k1')).kind, 'identity');
    assert.equal((await verify({}, key, 'k2')).kind, 'refused');
  });
});

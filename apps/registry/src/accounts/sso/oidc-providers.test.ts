/** Runs the registry's code flow against oidc-provider, configured to behave like each provider in the documentation. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import {
  X509Certificate,
  createHash,
  createPublicKey,
  generateKeyPairSync,
  randomBytes,
  randomUUID,
} from 'node:crypto';
import { once } from 'node:events';
import { chmodSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { connect } from 'node:net';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import type { TestContext } from 'node:test';
import { LocalOidcProvider, simulateBrowserLogin } from '@xylem/testkit';
import { createCsr, csrKeyFingerprint, generatePrivateKey } from '@xylem/pki';
import { signOnSecrets } from '@xylem/api';
import { SignJWT, exportJWK, generateKeyPair } from 'jose';
import { GOOGLE_ISSUER, oidcKeys } from '../../config/oidc-settings.ts';
import type { OidcSettings } from '../../config/oidc-settings.ts';
import { IdTokenVerifier } from './id-token.ts';
import { OidcRelyingParty } from './oidc.ts';
import { loadClientCredential } from './oidc-client-auth.ts';
import { ProviderHttpClient } from './oidc-http.ts';
import { OidcProvider } from './oidc-provider.ts';

type ProviderOptions = NonNullable<Parameters<typeof LocalOidcProvider.start>[1]>;

const ROOT = 'root.example:7200';
const REDIRECT = `https://${ROOT}/signed-in`;
const LOOPBACK = 'http://127.0.0.1:40000/callback';
/** Contains the characters that HTTP Basic authentication must encode. */
const SECRET = 'a+long:secret/with%odd=characters~0123456789';
const TENANT = '72f988bf-86f1-41af-91ab-2d7cd011db47';
const GROUPS = ['R&D', 'Geschäftsführung', 'CN=Ops,OU=G,DC=corp', 'Team (EU)'];

const directory = mkdtempSync(join(tmpdir(), 'xylem-oidc-'));
after(() => rmSync(directory, { recursive: true }));

function privateFile(content: string): string {
  const path = join(directory, randomUUID());
  writeFileSync(path, content, { mode: 0o600 });
  return path;
}

const [caFile, keyFile] = [join(directory, 'cert.pem'), join(directory, 'key.pem')];
const selfSign = 'req -x509 -newkey rsa:2048 -nodes -subj /CN=idp -addext subjectAltName=IP:127.0.0.1,DNS:idp.test';
execFileSync('openssl', [...selfSign.split(' '), '-out', caFile, '-keyout', keyFile], { stdio: 'ignore' });
const tls = { cert: readFileSync(caFile, 'utf8'), key: readFileSync(keyFile, 'utf8'), host: '127.0.0.1' };

/** Creates the client-side state of one login attempt. */
function newAttempt(redirect = LOOPBACK) {
  const { request } = createCsr(generatePrivateKey());
  return { request, salt: randomBytes(32).toString('base64url'), redirect, state: randomUUID(), client: '' };
}

/** Starts a provider with one confidential client, whose only redirect URI is the web UI's. */
async function openProvider(t: TestContext, options: ProviderOptions = {}, groups: readonly string[] = GROUPS) {
  const client = {
    application_type: 'web',
    client_secret: SECRET,
    token_endpoint_auth_method: 'client_secret_basic',
    redirect_uris: [REDIRECT],
    ...options.client,
  };
  const provider = await LocalOidcProvider.start(groups, { ...options, client });
  t.after(() => provider.close());
  const configure = (change: Partial<OidcSettings> = {}): OidcRelyingParty => {
    const usual = { issuer: provider.issuer, clientId: 'xylem', clientSecretFile: privateFile(`${SECRET}\n`) };
    return new OidcRelyingParty(oidcKeys.parse({ ...usual, ...change }), ROOT);
  };
  const authorize = async (url: string, name = 'dora') => {
    const returned = await simulateBrowserLogin(provider.browserUrl(url), name, REDIRECT);
    return Object.fromEntries(new URL(returned).searchParams);
  };
  /** Logs in as a CLI. Each step uses a new relying party, as if it reached another replica. */
  const logIn = async (change: Partial<OidcSettings> = {}, name?: string) => {
    const attempt = newAttempt();
    const response = await authorize(await configure(change).start(attempt, false), name);
    return configure(change).finish({ ...attempt, response }, false);
  };
  /** Answers these paths in place of the provider. */
  const override = (answers: Readonly<Record<string, readonly [status: number, body: object]>>): void => {
    provider.intercept = ({ url = '' }, response) => {
      const [status, body] = answers[url] ?? [];
      if (status !== undefined)
        response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body));
      return status !== undefined;
    };
  };
  return { provider, configure, authorize, logIn, override };
}

function setEnvironment(t: TestContext, variables: Readonly<Record<string, string>>): void {
  const original = process.env;
  process.env = { ...original, ...variables };
  t.after(() => (process.env = original));
}

const WITH_GROUPS = { groupsClaim: 'groups', scopes: ['openid', 'email', 'groups'] };

describe('a provider like Google', () => {
  it('needs a client secret, and admits only accounts of the listed domains', async (t) => {
    const { logIn, configure } = await openProvider(t, { claims: { hd: 'example.com' } });
    const hostedDomains = ['Example.com'];
    assert.equal((await logIn({ hostedDomains }, "sean.o'brien")).user, "sean.o'brien@example.com");
    const url = await configure({ hostedDomains }).start(newAttempt(), false);
    assert.equal(new URL(url).searchParams.get('hd'), 'Example.com');
    assert.ok(!decodeURIComponent(url).includes(SECRET));
    await assert.rejects(logIn({ hostedDomains: ['other.example'] }), /not managed by a domain in oidc\.hostedDomains/);
    await assert.rejects(
      logIn({ clientSecretFile: undefined, redirectUrl: REDIRECT }),
      /client ID or secret: invalid_client/,
    );
  });

  it('refuses a personal account that has an address in the domain', async (t) => {
    const { logIn } = await openProvider(t);
    await assert.rejects(logIn({ hostedDomains: ['example.com'] }), /not managed by a domain/);
    assert.equal((await logIn({ hostedDomains: ['*'] })).user, 'dora@example.com');
  });

  it('may name itself without the scheme', async (t) => {
    const { privateKey, publicKey } = await generateKeyPair('ES256');
    const json = { issuer: GOOGLE_ISSUER, jwks_uri: `${GOOGLE_ISSUER}/keys`, keys: [await exportJWK(publicKey)] };
    const http = new ProviderHttpClient(undefined);
    t.mock.method(http, 'send', () => Promise.resolve({ status: 200, headers: {}, text: '', json }));
    const settings = oidcKeys.parse({ issuer: GOOGLE_ISSUER, clientId: 'xylem' });
    const token = new SignJWT({ iss: 'accounts.google.com', aud: 'xylem', sub: '1', nonce: 'n' });
    const signed = await token
      .setProtectedHeader({ alg: 'ES256' })
      .setIssuedAt()
      .setExpirationTime('1h')
      .sign(privateKey);
    const verifier = new IdTokenVerifier(settings, new OidcProvider(settings, http));
    const { iss } = await verifier.verify(signed, { clientIds: ['xylem'], nonce: 'n', isFromProvider: true });
    assert.equal(iss, GOOGLE_ISSUER);
  });
});

describe('a provider like Microsoft Entra ID', () => {
  const ENTRA = {
    caFile,
    userClaim: 'preferred_username',
    groupsClaim: 'groups',
    scopes: ['openid', 'profile', 'groups'],
  };
  const groupIds = (count: number): string[] => Array.from({ length: count }, () => randomUUID());

  async function openEntra(t: TestContext, claims: Record<string, unknown>) {
    const path = `/${TENANT}/v2.0`;
    const entra = await openProvider(t, {
      tls,
      path,
      claims: { tid: TENANT, email_verified: undefined, ...claims },
      configuration: { scopes: ['openid', 'User.Read'] },
    });
    const { issuer } = entra.provider;
    const { origin, host } = new URL(issuer);
    const endpoints = { authorization_endpoint: `${issuer}/auth`, token_endpoint: `${issuer}/token` };
    const document = { ...endpoints, jwks_uri: `${issuer}/jwks`, msgraph_host: host };
    const serveGraph = (status: number, body: object): void =>
      entra.override({
        [`${path}/.well-known/openid-configuration`]: [200, { ...document, issuer }],
        '/organizations/v2.0/.well-known/openid-configuration': [
          200,
          { ...document, issuer: `${origin}/{tenantid}/v2.0` },
        ],
        '/v1.0/me/getMemberObjects': [status, body],
      });
    serveGraph(500, {});
    return { ...entra, serveGraph, multiTenant: `${origin}/organizations/v2.0` };
  }

  it('lists up to 200 groups in the ID token', async (t) => {
    const groups = groupIds(200);
    const { logIn } = await openEntra(t, { groups });
    assert.deepEqual((await logIn(ENTRA)).groups, groups);
  });

  it('leaves more groups to Microsoft Graph', async (t) => {
    const overage = { _claim_names: { groups: 'src1' }, _claim_sources: { src1: { endpoint: 'https://unused.test' } } };
    const { logIn, serveGraph } = await openEntra(t, { groups: undefined, ...overage });
    await assert.rejects(logIn(ENTRA), /group overage.*add User\.Read to oidc\.scopes/);
    const withGraph = { ...ENTRA, scopes: [...ENTRA.scopes, 'User.Read'] };
    const value = groupIds(1_000);
    serveGraph(200, { value: value.slice(0, 230) });
    assert.deepEqual((await logIn(withGraph)).groups, value.slice(0, 230));
    serveGraph(200, { value });
    await assert.rejects(logIn(withGraph), /more than 256 groups.*oidc\.groupsFilter/);
    assert.deepEqual(
      (await logIn({ ...withGraph, groupsFilter: [...value.slice(998), 'other'] })).groups,
      value.slice(998),
    );
    serveGraph(403, { error: { code: 'Authorization_RequestDenied', message: 'Insufficient privileges.' } });
    await assert.rejects(logIn(withGraph), /Microsoft Graph: Authorization_RequestDenied: Insufficient privileges/);
  });

  it('admits only the listed tenants through a multi-tenant issuer', async (t) => {
    const { logIn, provider, multiTenant: issuer } = await openEntra(t, {});
    await assert.rejects(logIn({ ...ENTRA, issuer }), /admits every Entra tenant/);
    assert.equal((await logIn({ ...ENTRA, issuer, tenants: [TENANT] })).issuer, provider.issuer);
    await assert.rejects(logIn({ ...ENTRA, issuer, tenants: [randomUUID()] }), /tenant that is not in oidc\.tenants/);
    const tid = randomUUID();
    const mismatched = await openEntra(t, { tid });
    await assert.rejects(mismatched.logIn({ ...ENTRA, issuer: mismatched.multiTenant, tenants: [tid] }), /iss failed/);
  });

  it('vouches for an email address with xms_edov', async (t) => {
    assert.equal((await (await openEntra(t, { xms_edov: true })).logIn({ caFile })).user, 'dora@example.com');
    await assert.rejects((await openEntra(t, { xms_edov: false })).logIn({ caFile }), /has not verified email/);
  });
});

describe('a provider like Okta', () => {
  const thinIdToken = { conformIdTokenClaims: true };

  it('keeps the claims in userinfo', async (t) => {
    const { logIn } = await openProvider(t, { configuration: thinIdToken });
    const { user, groups } = await logIn(WITH_GROUPS, 'first+tag');
    assert.deepEqual([user, groups], ['first+tag@example.com', GROUPS]);
    await assert.rejects(logIn({ userinfo: false }), /has no email/);
  });

  it('may sign the userinfo response', async (t) => {
    const configuration = { ...thinIdToken, features: { jwtUserinfo: { enabled: true } } };
    const { logIn } = await openProvider(t, { configuration, client: { userinfo_signed_response_alg: 'RS256' } });
    assert.deepEqual((await logIn(WITH_GROUPS)).groups, GROUPS);
  });

  it('fails the login if userinfo fails or describes someone else', async (t) => {
    const { logIn, override } = await openProvider(t, { claims: { groups: undefined, email_verified: undefined } });
    override({ '/me': [200, { sub: 'mallory', groups: ['admins'] }] });
    await assert.rejects(logIn(WITH_GROUPS), /about a different user/);
    override({ '/me': [200, { sub: 'dora', email: 'other@example.com', email_verified: true }] });
    await assert.rejects(logIn(), /no email_verified claim/);
    override({ '/me': [503, {}] });
    await assert.rejects(logIn({ ...WITH_GROUPS, allowUnverifiedEmail: true }), {
      kind: 'unavailable',
      message: /userinfo.*503/,
    });
  });
});

describe('a provider like Keycloak', () => {
  it('nests roles in a claim, and reports the authentication level', async (t) => {
    const claims = { realm_access: { roles: ['ops'] } };
    const { logIn } = await openProvider(t, { path: '/realms/staff', claims, client: { require_auth_time: true } });
    const { groups, authentication } = await logIn({ groupsClaim: 'realm_access.roles' });
    assert.deepEqual(groups, ['ops']);
    assert.ok(Math.abs((authentication.authTimeMs ?? 0) - Date.now()) < 60_000);
  });

  it('rotates its signing key between two logins', async (t) => {
    const { configure, authorize, override } = await openProvider(t);
    const party = configure();
    const logIn = async () => {
      const attempt = newAttempt();
      return party.finish({ ...attempt, response: await authorize(await party.start(attempt, false)) }, false);
    };
    override({ '/jwks': [200, { keys: [{ ...createPublicKey(tls.key).export({ format: 'jwk' }), kid: 'old' }] }] });
    await assert.rejects(logIn(), /not signed by the OpenID provider/);
    override({});
    assert.equal((await logIn()).user, 'dora@example.com');
  });
});

describe('a provider like Authentik', () => {
  it('does not verify email addresses', async (t) => {
    const { logIn } = await openProvider(t, { claims: { email_verified: false } });
    await assert.rejects(logIn(), /has not verified email.*oidc\.allowUnverifiedEmail/);
    assert.equal((await logIn({ allowUnverifiedEmail: true })).user, 'dora@example.com');
    assert.equal((await logIn({ userClaim: 'preferred_username', scopes: ['profile'] })).user, 'dora');
  });

  it('signs with the client secret unless a signing key is selected', async (t) => {
    const configuration = { enabledJWA: { idTokenSigningAlgValues: ['HS256', 'RS256'] } };
    const { logIn } = await openProvider(t, { configuration, client: { id_token_signed_response_alg: 'HS256' } });
    await assert.rejects(logIn(), /select an RSA or EC signing key at the provider/);
  });

  it('has an issuer that must be copied exactly, trailing slash included', async (t) => {
    const { logIn, provider } = await openProvider(t);
    await assert.rejects(logIn({ issuer: `${provider.issuer}/` }), /names the issuer "http:[^"]+\d"; set oidc\.issuer/);
  });
});

describe('a provider like Dex', () => {
  it('has one fixed redirect URI for the CLI and the web UI, even for a public client', async (t) => {
    const client = { token_endpoint_auth_method: 'none', client_secret: undefined };
    const { logIn, configure, authorize } = await openProvider(t, { client }, ['acme:sre']);
    const settings = { ...WITH_GROUPS, clientSecretFile: undefined, redirectUrl: REDIRECT };
    assert.deepEqual((await logIn(settings)).groups, ['acme:sre']);
    const [party, web] = [configure(settings), newAttempt(REDIRECT)];
    const response = await authorize(await party.start(web, true));
    assert.deepEqual((await party.finish({ ...web, response }, true)).groups, ['acme:sre']);
    await assert.rejects(
      party.start(newAttempt('https://alias.example/signed-in'), true),
      /only at https:\/\/root\.example:7200/,
    );
  });

  it('sends no groups if the user removes the scope from the URL, which fails the login', async (t) => {
    const { configure, authorize } = await openProvider(t);
    const [party, attempt] = [configure(WITH_GROUPS), newAttempt()];
    const response = await authorize((await party.start(attempt, false)).replace('+groups', ''));
    await assert.rejects(party.finish({ ...attempt, response }, false), /did not grant the scope "groups"/);
  });
});

describe('client authentication', () => {
  it('uses the method that the provider supports', async (t) => {
    for (const method of ['client_secret_post', 'client_secret_jwt']) {
      const options = {
        client: { token_endpoint_auth_method: method },
        configuration: { clientAuthMethods: [method] },
      };
      assert.equal((await (await openProvider(t, options)).logIn()).subject, 'dora', method);
    }
  });

  it('uses the configured method', async (t) => {
    const { logIn } = await openProvider(t, { client: { token_endpoint_auth_method: 'client_secret_jwt' } });
    await assert.rejects(logIn(), /invalid_client/);
    assert.equal((await logIn({ clientAuthMethod: 'client_secret_jwt' })).subject, 'dora');
  });

  it('signs with a private key, and names its certificate by thumbprint', async (t) => {
    const jwks = { keys: [{ ...createPublicKey(tls.key).export({ format: 'jwk' }), kid: 'k1' }] };
    const { logIn, configure } = await openProvider(t, {
      client: { token_endpoint_auth_method: 'private_key_jwt', jwks },
    });
    const settings = { clientSecretFile: undefined, clientKeyFile: privateFile(tls.key + tls.cert), clientKeyId: 'k1' };
    assert.equal((await logIn(settings)).subject, 'dora');
    const credential = await loadClientCredential(configure(settings).settings);
    const thumbprint = Buffer.from(new X509Certificate(tls.cert).fingerprint256.replaceAll(':', ''), 'hex');
    assert.equal(credential?.kind === 'key' && credential.header['x5t#S256'], thumbprint.toString('base64url'));
  });

  it('signs with a P-256 key', async (t) => {
    const { privateKey, publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
    const jwks = { keys: [publicKey.export({ format: 'jwk' })] };
    const { logIn } = await openProvider(t, { client: { token_endpoint_auth_method: 'private_key_jwt', jwks } });
    const clientKeyFile = privateFile(privateKey.export({ type: 'sec1', format: 'pem' }));
    assert.equal((await logIn({ clientSecretFile: undefined, clientKeyFile })).subject, 'dora');
  });

  it('reads the secret from the environment, and reports an unusable one at startup', async (t) => {
    const { logIn, configure } = await openProvider(t);
    const fromEnvironment = { clientSecretFile: undefined, clientSecretEnv: 'TEST_OIDC_SECRET' };
    await assert.rejects(configure(fromEnvironment).checkCredential(), /oidc\.clientSecretEnv: .* unset or empty/);
    setEnvironment(t, { TEST_OIDC_SECRET: SECRET });
    assert.equal((await logIn(fromEnvironment)).subject, 'dora');
    const clientSecretFile = privateFile(SECRET);
    chmodSync(clientSecretFile, 0o644);
    await assert.rejects(configure({ clientSecretFile }).checkCredential(), /oidc\.clientSecretFile: .*chmod 600/);
    const notAKey = { clientSecretFile: undefined, clientKeyFile: privateFile(tls.cert) };
    await assert.rejects(configure(notAKey).checkCredential(), /oidc\.clientKeyFile: .*no unencrypted private key/);
    assert.throws(() => configure({ caFile: privateFile('text') }), /oidc\.caFile: cannot read a PEM certificate/);
  });

  it('is validated with the configuration', () => {
    const clientSecretEnv = 'OIDC_CLIENT_SECRET';
    for (const [change, expected] of [
      [{ clientSecretEnv, clientSecretFile: caFile }, /conflicts with oidc\.clientSecretFile/],
      [{ clientSecretEnv: 'GOCSPX-pasted' }, /must be the name of an environment variable/],
      [{ clientAuthMethod: 'client_secret_post' }, /requires oidc\.clientSecretFile/],
      [{ clientSecretEnv, issuer: GOOGLE_ISSUER }, /is required for Google/],
      [{ redirectUrl: 'https://root.example/callback' }, /not a valid redirect URL/],
      [{ redirectUrl: 'http://root.example/signed-in' }, /not a valid redirect URL/],
    ] as const) {
      const { error } = oidcKeys.safeParse({ issuer: 'https://idp.test', clientId: 'xylem', ...change });
      assert.match(error?.issues[0]?.message ?? 'accepted', expected);
    }
  });
});

describe('an authorization response', () => {
  it('works once, and only for the client that started the login', async (t) => {
    const { configure, authorize } = await openProvider(t);
    const [party, attempt, other] = [configure(), newAttempt(), newAttempt()];
    const url = await party.start(attempt, false);
    const { verifier } = signOnSecrets(await csrKeyFingerprint(attempt.request), attempt.salt);
    assert.ok(!url.includes(attempt.salt) && !url.includes(verifier));
    assert.equal(
      new URL(url).searchParams.get('code_challenge'),
      createHash('sha256').update(verifier).digest('base64url'),
    );
    const login = { ...attempt, response: await authorize(url) };
    for (const change of [{ salt: other.salt }, { request: other.request }])
      await assert.rejects(party.finish({ ...login, ...change }, false), /invalid_grant/);
    assert.equal((await party.finish(login, false)).subject, 'dora');
    await assert.rejects(party.finish(login, false), /refused the login: invalid_grant: grant request is invalid/);
  });

  it('is bound by the nonce if the provider does not check PKCE', async (t) => {
    const { configure, authorize } = await openProvider(t);
    const [party, attempt] = [configure(), newAttempt()];
    const url = new URL(await party.start(attempt, false));
    url.searchParams.set('nonce', 'from-another-attempt');
    await assert.rejects(
      party.finish({ ...attempt, response: await authorize(url.href) }, false),
      /different login attempt/,
    );
  });

  it("must name the provider, and passes on the provider's error as one printable line", async (t) => {
    const party = (await openProvider(t)).configure();
    for (const [response, message] of [
      [{ code: 'c', iss: 'https://other.test' }, /does not name oidc\.issuer/],
      [{ code: 'c' }, /does not name oidc\.issuer/],
      [{}, /no authorization code/],
      [
        { error: 'access_denied', error_description: 'AADSTS50105:\r\nnot \u001bassigned' },
        /access_denied: AADSTS50105: not \?assigned$/,
      ],
      [{ error: 'x', error_description: 'y'.repeat(500) }, /^.{300}$/],
    ] as const) {
      await assert.rejects(party.finish({ ...newAttempt(), response }, false), { kind: 'refused', message });
    }
  });

  it('goes straight to the CLI if the web UI has a client of its own', async (t) => {
    const party = (await openProvider(t)).configure({ clientId: 'cli', webClientId: 'xylem' });
    const sent = async (redirect: string, isWeb: boolean) => {
      const { searchParams } = new URL(await party.start(newAttempt(redirect), isWeb));
      return [searchParams.get('client_id'), searchParams.get('redirect_uri')];
    };
    assert.deepEqual(await sent(LOOPBACK, false), ['cli', LOOPBACK]);
    assert.deepEqual(await sent(REDIRECT, true), ['xylem', REDIRECT]);
    await assert.rejects(sent(REDIRECT, false), /invalid redirect address/);
  });

  it('cannot be replaced by an ID token for a confidential client', async (t) => {
    const { salt, request } = newAttempt();
    await assert.rejects((await openProvider(t)).configure().verifyIdToken('a.b.c', salt, request), /upgrade xylem/);
  });
});

describe('the connection to the provider', () => {
  it('trusts a private CA only if it is configured', async (t) => {
    const { logIn } = await openProvider(t, { tls });
    await assert.rejects(logIn(), /not signed by a trusted CA.*set oidc\.caFile/);
    assert.equal((await logIn({ caFile })).subject, 'dora');
  });

  it('honours HTTPS_PROXY and NO_PROXY', async (t) => {
    const targets: string[] = [];
    const proxy = createServer().on('connect', ({ url = '' }, client) => {
      targets.push(url);
      const server = connect(Number(url.split(':')[1]), '127.0.0.1', () => client.write('HTTP/1.1 200 OK\r\n\r\n'));
      client.on('error', () => server.destroy()).pipe(server);
      server.on('error', () => client.destroy()).pipe(client);
    });
    await once(proxy.listen(0, '127.0.0.1'), 'listening');
    t.after(() => proxy.close());
    const url = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
    setEnvironment(t, { HTTPS_PROXY: url, https_proxy: url, NO_PROXY: '127.0.0.1', no_proxy: '127.0.0.1' });
    await (await openProvider(t, { tls })).logIn({ caFile });
    assert.deepEqual(targets, []);
    // Only the proxy can resolve this name.
    const behind = await openProvider(t, {
      tls: { ...tls, host: 'idp.test' },
      configuration: { conformIdTokenClaims: true },
    });
    assert.equal((await behind.logIn({ caFile })).user, 'dora@example.com');
    assert.deepEqual([...new Set(targets)], [new URL(behind.provider.issuer).host]);
    const misnamed = await openProvider(t, { tls: { ...tls, host: 'other.test' } });
    await assert.rejects(misnamed.logIn({ caFile }), /not other\.test/);
  });

  it('is bounded in size and time', async (t) => {
    const { provider, override } = await openProvider(t);
    const request = { purpose: 'discovery', url: `${provider.issuer}/large` };
    const http = new ProviderHttpClient(undefined);
    override({ '/large': [200, { text: 'x'.repeat(2_000_000) }] });
    await assert.rejects(http.send(request), /longer than 1048576 bytes/);
    provider.intercept = (_request, response) => response.write('{');
    await assert.rejects(http.send({ ...request, signal: AbortSignal.timeout(200) }), /did not respond in time/);
    await assert.rejects(http.send({ ...request, url: 'http://idp.test/' }), /not served over https/);
  });
});

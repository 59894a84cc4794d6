import assert from 'node:assert/strict';
import { createHash, generateKeyPairSync, sign } from 'node:crypto';
import { readFileSync, readdirSync, renameSync, statSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import type { TestContext } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import {
  REVOCATIONS_PREFIX,
  decodeRevocation,
  loginRevocationName,
  memoryTlsSource,
  signRequest,
  Secret,
  fileTlsSource,
  generatePrivateKey,
  createCsr,
  csrKeyFingerprint,
  CookieCipher,
} from '@xylem/pki';
import {
  EnrolmentError,
  requestDefaultSshLogins,
  requestSshCertificate,
  APPROVE_PASSKEY_PATH,
  PASSKEYS_PATH,
  approvePasskey,
  ID_TOKEN_LOGIN_PATH,
  LOGINS_PATH,
  LOGIN_PATH,
  logIn,
  logOut,
  prepareLogout,
  fetchUnverifiedRoot,
  fetchPinnedRoot,
  formatCaPin,
  fetchLoginMethods,
  signOnSecrets,
} from '@xylem/api';
import { StatementVerifier } from '@xylem/pki/statements';
import type { LoginProof, StoredLogin } from '@xylem/api';
import { GrpcChannel } from '@xylem/grpc';
import { AdminService } from '@xylem/wire/admin';
import { RegistryService } from '@xylem/wire/registry';
import { SignJWT, exportJWK, generateKeyPair } from 'jose';
import { retryWhileBusy } from '../../testing/busy-retry.ts';
import type { JWTPayload } from 'jose';
import type { RegistrySettings } from '../../config.ts';
import { enrol, makeToken } from '../../testing/enrolment.ts';
import { post, sendRaw } from '../../testing/raw-enrolment.ts';
import type { RawResponse } from '../../testing/raw-enrolment.ts';
import { startRegistryWithCa, embedded, createTempDir } from '../../testing/world.ts';
import type { TestRegistry } from '../../testing/world.ts';
import { PasskeyService } from '../mfa/passkeys.ts';
import type { PasskeyServiceDeps } from '../mfa/passkeys.ts';

const DOMAIN = 'xylem.internal';
const CHEAP = { N: 1_024, r: 8, p: 1 } as const;
const ALICE = { name: 'alice', groups: ['dba'], password: 'correct horse', disabled: false, keepGroups: false };

interface Bench {
  readonly registry: TestRegistry;
  readonly pin: string;
  /** Calls AdminService as the registry's local administrator. */
  readonly admin: GrpcChannel;
  readonly dataDir: string;
}

async function openBench(t: TestContext, change: Partial<RegistrySettings> = {}): Promise<Bench> {
  const dataDir = await createTempDir(t);
  const settings = { ...change, dataDir };
  const registry = await startRegistryWithCa(t, 'r1', await embedded(t), settings, { passwordCost: CHEAP });
  const directory = join(dataDir, 'admin');
  const tls = fileTlsSource({
    ca: join(directory, 'ca.pem'),
    cert: join(directory, 'cert.pem'),
    key: join(directory, 'key.pem'),
  });
  const admin = new GrpcChannel({ address: `127.0.0.1:${registry.port}`, tls, serverName: `registry.${DOMAIN}` });
  t.after(() => {
    admin.close();
    tls.close();
  });
  const { pin } = await admin.unary(AdminService.putUser, { ...ALICE, replace: false }, 5_000);
  return { registry, pin, admin, dataDir };
}

function addresses({ registry }: Bench): readonly [{ readonly host: string; readonly port: number }] {
  return [{ host: '127.0.0.1', port: registry.enrolPort }];
}

async function enter(t: TestContext, bench: Bench, proof: LoginProof): Promise<StoredLogin & { directory: string }> {
  const directory = join(await createTempDir(t), 'me');
  const trust = await fetchPinnedRoot(addresses(bench), DOMAIN, bench.pin);
  return { ...(await logIn({ directory, addresses: addresses(bench), domain: DOMAIN, trust, proof })), directory };
}

function password(text: string, user = 'alice'): LoginProof {
  return { kind: 'password', user, password: new Secret(text) };
}

function isRefused(code: string, text = /./) {
  return (error: unknown): boolean => {
    assert.ok(error instanceof EnrolmentError, String(error));
    assert.equal(error.code, code);
    assert.match(error.message, text);
    return true;
  };
}

describe('a login with a password', () => {
  it('issues a certificate, the CA bundle and an access token, stored with private permissions', async (t) => {
    const bench = await openBench(t);
    const login = await enter(t, bench, password('correct horse'));
    assert.equal(login.user, 'alice');
    assert.equal(login.facts.identity, 'user/alice');
    assert.equal(formatCaPin(login.material.ca), bench.pin);
    const path = join(login.directory, 'access-token');
    assert.equal(statSync(path).mode & 0o777, 0o600);
    const verifier = new StatementVerifier({ domain: DOMAIN, trust: () => login.material.ca });
    const verdict = await verifier.accessToken(readFileSync(path, 'utf8').trim());
    assert.ok(verdict.kind === 'verified', JSON.stringify(verdict));
    assert.equal(verdict.content.user, 'alice');
    assert.ok(Math.abs(verdict.expiresAtMs - Date.now() - 12 * 3_600_000) < 60_000);
  });

  it('fails with the same message for a wrong password and an unknown user', async (t) => {
    const bench = await openBench(t);
    for (const proof of [password('wrong horse'), password('correct horse', 'mallory')]) {
      await assert.rejects(enter(t, bench, proof), isRefused('login-refused', /^incorrect user name or password$/));
    }
  });

  it('is rejected while the user is disabled, and works again once they are enabled', async (t) => {
    const bench = await openBench(t);
    await enter(t, bench, password('correct horse'));
    const change = { ...ALICE, password: '', replace: true };
    await bench.admin.unary(AdminService.putUser, { ...change, disabled: true }, 5_000);
    await assert.rejects(enter(t, bench, password('correct horse')), isRefused('user-disabled'));
    await bench.admin.unary(AdminService.putUser, change, 5_000);
    const again = await enter(t, bench, password('correct horse'));
    assert.ok(again.facts.issuedAtMs > 0);
  });

  it('A35: succeeds without delay during a guessing attack, and always from a known device', async (t) => {
    const bench = await openBench(t);
    const home = await enter(t, bench, password('correct horse'));
    for (let guesses = 0; guesses < 10; guesses += 1) {
      await assert.rejects(enter(t, bench, password('wrong')), isRefused('login-refused'));
    }
    await enter(t, bench, password('correct horse'));
    const { request } = createCsr(generatePrivateKey());
    let refused = 0;
    while (refused < 3) {
      await assert.rejects(enter(t, bench, password('wrong')), (error: EnrolmentError) => {
        refused += error.code === 'too-many' ? 1 : 0;
        return true;
      });
    }
    // Log in from a new machine, in a different network from the attacker.
    const body = JSON.stringify({ user: 'alice', password: 'correct horse', request });
    assert.equal(
      (await retryWhileBusy(() => sendRaw(bench.registry, post(LOGIN_PATH, body), { from: '127.0.0.2' }))).status,
      200,
    );
    const { directory, material } = home;
    const options = { directory, addresses: addresses(bench), domain: DOMAIN, trust: material.ca } as const;
    const again = await logIn({ ...options, proof: password('correct horse') });
    assert.ok(again.facts.generation > home.facts.generation);
    await assert.rejects(logIn({ ...options, proof: password('wrong') }), isRefused('login-refused'));
  });

  it('A35: limits guesses across networks, except those where the user is already logged in', async (t) => {
    const bench = await openBench(t);
    await enter(t, bench, password('correct horse'));
    const { request } = createCsr(generatePrivateKey());
    const from = async (network: number, secret: string): Promise<number> => {
      const body = JSON.stringify({ user: 'alice', password: secret, request });
      return (
        await retryWhileBusy(() => sendRaw(bench.registry, post(LOGIN_PATH, body), { from: `127.0.1.${network}` }))
      ).status;
    };
    let network = 1;
    while ((await from(network, 'wrong')) === 401) network += 1;
    assert.ok(network > 50 && network < 100, `${network} guesses`);
    // One attempt becomes available every 4 s, and the first of these may get it.
    const statuses = [await from(network + 1, 'correct horse'), await from(network + 2, 'correct horse')];
    assert.ok(statuses.includes(429), statuses.join());
    await enter(t, bench, password('correct horse'));
  });

  it('A36: is revoked by a logout on that machine only, which deletes its keys from disk', async (t) => {
    const bench = await openBench(t);
    const [one, other] = [
      await enter(t, bench, password('correct horse')),
      await enter(t, bench, password('correct horse')),
    ];
    // A second login in the same directory leaves the previous version on disk.
    const options = { directory: one.directory, addresses: addresses(bench), domain: DOMAIN, trust: one.material.ca };
    const { facts } = await logIn({ ...options, proof: password('correct horse') });
    assert.deepEqual(await logOut(one.directory), { kind: 'ended' });
    assert.deepEqual(readdirSync(one.directory), []);
    const { store } = bench.registry.authority ?? assert.fail('no authority');
    const ended = await store.list(REVOCATIONS_PREFIX, decodeRevocation);
    assert.deepEqual(
      ended.map(({ record }) => record?.identity),
      [loginRevocationName('user/alice', facts.issuedAtMs)],
    );
    assert.deepEqual(await logOut(one.directory), { kind: 'nobody' });
    await bench.registry.kill();
    const untold = await logOut(other.directory);
    assert.ok(untold.kind === 'untold' && untold.identity === 'user/alice');
    assert.deepEqual(readdirSync(other.directory), []);
  });

  it('logs out although an earlier login in its directory has an untrusted root', async (t) => {
    const { directory } = await enter(t, await openBench(t), password('correct horse'));
    prepareLogout(directory);
    const current = await enter(t, await openBench(t), password('correct horse'));
    renameSync(join(directory, 'logouts'), join(current.directory, 'logouts'));
    assert.deepEqual(await logOut(current.directory), { kind: 'ended' });
  });

  it('is listed for its user, who can revoke it from another device', async (t) => {
    const bench = await openBench(t);
    const home = await enter(t, bench, password('correct horse'));
    // Logins within the same second share one record.
    while (Date.now() < home.facts.issuedAtMs + 1_000) await delay(50);
    const away = await enter(t, bench, password('correct horse'));
    const ask = async ({ directory }: { readonly directory: string }, change: object = {}): Promise<RawResponse> => {
      const accessToken = readFileSync(join(directory, 'access-token'), 'utf8').trim();
      return sendRaw(bench.registry, post(LOGINS_PATH, JSON.stringify({ accessToken, ...change })));
    };
    const { current, logins } = JSON.parse((await ask(home)).body);
    assert.deepEqual([logins.length, logins[1].issuedAtMs, logins[1].by], [2, current, 'password']);
    const left = JSON.parse((await ask(home, { end: logins[0].issuedAtMs })).body);
    assert.deepEqual(left, { current, logins: [logins[1]] });
    assert.equal((await ask(away)).status, 401);
    assert.equal((await ask(home)).status, 200);
  });

  it('lists the available login methods, and presents the root certificate before it is trusted', async (t) => {
    const bench = await openBench(t);
    const trust = await fetchUnverifiedRoot(addresses(bench), DOMAIN);
    assert.equal(formatCaPin(trust), bench.pin);
    assert.deepEqual(await fetchLoginMethods(addresses(bench), DOMAIN, trust), { password: true });
    const other = `sha256:${'0'.repeat(64)}`;
    await assert.rejects(
      fetchPinnedRoot(addresses(bench), DOMAIN, other),
      /root certificate does not match the given pin/,
    );
  });
});

interface Provider {
  readonly issuer: string;
  readonly sign: (claims: JWTPayload, header?: object) => Promise<string>;
}

/** A minimal OpenID provider with only the endpoints that a verifier uses. */
async function openProvider(t: TestContext): Promise<Provider> {
  const { privateKey, publicKey } = await generateKeyPair('ES256');
  const jwk = { ...(await exportJWK(publicKey)), kid: 'k1', alg: 'ES256', use: 'sig' };
  let issuer = '';
  const server = createServer((request, response) => {
    const isKeys = request.url === '/jwks';
    const body = isKeys ? { keys: [jwk] } : { issuer, jwks_uri: `${issuer}/jwks` };
    response.setHeader('content-type', 'application/json').end(JSON.stringify(body));
  });
  const { promise, resolve } = Promise.withResolvers<void>();
  server.listen(0, '127.0.0.1', resolve);
  await promise;
  t.after(() => server.close());
  const bound = server.address();
  issuer = `http://127.0.0.1:${bound !== null && typeof bound === 'object' ? bound.port : 0}`;
  return {
    issuer,
    sign: (claims, header = {}) =>
      new SignJWT(claims).setProtectedHeader({ alg: 'ES256', kid: 'k1', ...header }).sign(privateKey),
  };
}

/** Logs in with an ID token that the client obtained itself. */
function idToken(fetch: (nonce: string) => Promise<string>): LoginProof {
  return {
    kind: 'singleSignOn',
    async run(request, registry) {
      const salt = 's'.repeat(43);
      const { nonce } = signOnSecrets(await csrKeyFingerprint(request), salt);
      const answer = await registry.finish(ID_TOKEN_LOGIN_PATH, { idToken: await fetch(nonce), salt, request });
      return answer ?? assert.fail('the registry lacks the route');
    },
  };
}

describe('a login with an ID token', () => {
  async function openSso(t: TestContext) {
    const provider = await openProvider(t);
    const oidc = {
      issuer: provider.issuer,
      clientId: 'xylem',
      userClaim: 'email',
      groupsClaim: 'groups',
      scopes: ['openid', 'email'],
    };
    const bench = await openBench(t, { oidc });
    const nowS = Math.floor(Date.now() / 1_000);
    const claims = {
      iss: provider.issuer,
      aud: 'xylem',
      sub: 's-1',
      iat: nowS,
      exp: nowS + 300,
      email: 'Carol@Example.com',
      email_verified: true,
      groups: ['ops'],
    };
    const token = (change: object = {}, header: object = {}): LoginProof =>
      idToken((nonce) => provider.sign({ ...claims, nonce, ...change }, header));
    return { bench, provider, token, nowS };
  }

  it('issues the same credentials as a password login, and makes its groups available to the policy', async (t) => {
    const { bench, provider, token } = await openSso(t);
    const trust = await fetchUnverifiedRoot(addresses(bench), DOMAIN);
    const ways = await fetchLoginMethods(addresses(bench), DOMAIN, trust);
    assert.deepEqual(ways.oidc, { issuer: provider.issuer, clientId: 'xylem', scopes: ['openid', 'email'] });
    const login = await enter(t, bench, token());
    assert.equal(login.user, 'carol@example.com');
    const { users } = await bench.admin.unary(AdminService.listUsers, { pageSize: 0, pageToken: '', name: '' }, 5_000);
    const carol = users.find(({ name }) => name === 'carol@example.com');
    assert.deepEqual(carol?.externalGroups, ['ops']);
    assert.equal(carol?.issuer, provider.issuer);
  });

  it('is rejected if any check of the token fails', async (t) => {
    const { bench, token, nowS } = await openSso(t);
    const cases: readonly (readonly [object, RegExp])[] = [
      [{ nonce: 'somebody-elses' }, /issued for a different login attempt/],
      [{ aud: 'other' }, /'s aud failed validation/],
      [{ aud: ['xylem', 'other'] }, /issued to a different client/],
      [{ azp: 'other' }, /issued to a different client/],
      [{ iss: 'http://127.0.0.1:1' }, /'s iss failed validation/],
      [{ exp: nowS - 120 }, /has expired/],
      [{ iat: nowS - 1_200 }, /has expired|'s iat failed validation/],
      [{ iat: nowS + 600 }, /'s iat failed validation/],
      [{ sub: undefined }, /'s sub failed validation/],
      [{ email: undefined }, /has no email/],
      [{ email: 'a b' }, /invalid user name in claim "email"/],
      [{ email_verified: false }, /has not verified email/],
    ];
    for (const [change, expected] of cases) {
      await assert.rejects(enter(t, bench, token(change)), isRefused('login-refused', expected));
    }
    const { privateKey } = await generateKeyPair('ES256');
    const forged = idToken(() => new SignJWT({}).setProtectedHeader({ alg: 'ES256', kid: 'k1' }).sign(privateKey));
    await assert.rejects(enter(t, bench, forged), isRefused('login-refused', /not signed by the OpenID provider/));
    const none = `${Buffer.from('{"alg":"none"}').toString('base64url')}.${Buffer.from('{}').toString('base64url')}.`;
    const unsigned = idToken(() => Promise.resolve(none));
    await assert.rejects(enter(t, bench, unsigned), isRefused('login-refused', /not signed by the OpenID provider/));
  });

  it('does not take over a user who has a password', async (t) => {
    const { bench, token } = await openSso(t);
    await assert.rejects(
      enter(t, bench, token({ email: 'alice' })),
      isRefused('denied', /has a password and cannot use single sign-on/),
    );
  });

  it('fails as temporarily unavailable while the provider is unreachable', async (t) => {
    const oidc = { issuer: 'http://127.0.0.1:9', clientId: 'x', userClaim: 'email', scopes: ['openid'] };
    const bench = await openBench(t, { oidc });
    const proof = idToken(() => Promise.resolve('a.b.c'));
    await assert.rejects(
      enter(t, bench, proof),
      isRefused('unavailable', /provider cannot be used: the discovery request failed/),
    );
  });
});

describe('a certificate for an SSH server', () => {
  const policy = `rules:
  - { name: own, allow: [alice], leaves: [berlin], nodes: [web, db] }
  - { name: dba, allow: [group:dba], leaves: [berlin], nodes: ['db:22'], logins: [postgres, '{user}'] }
  - { name: lan, allow: [alice], leaves: [berlin], networks: ['*.corp:22'], logins: [git] }
`;

  it('covers the login names that the policy allows on the node, and requires a valid login', async (t) => {
    const bench = await openBench(t);
    await bench.admin.unary(AdminService.setPolicy, { yaml: policy, expectedVersion: 0n, checkOnly: false }, 5_000);
    const { directory } = await enter(t, bench, password('correct horse'));
    const web = await requestSshCertificate(directory, 'web.berlin:22');
    assert.deepEqual(web.logins, ['alice']);
    assert.match(web.certificate, /^ecdsa-sha2-nistp256-cert-v01@openssh\.com \S+ alice@web\.berlin$/);
    const db = await requestSshCertificate(directory, 'db.berlin:22');
    assert.deepEqual(db.logins, ['alice', 'postgres']);
    assert.notDeepEqual(db.authorities, web.authorities, 'a certificate for one node is good at no other');
    const denied = await requestSshCertificate(directory, 'vault.berlin:22');
    assert.deepEqual([denied.certificate, denied.logins], ['', []]);
    assert.match(denied.denial, /vault\.berlin:22/);
    const longest = `${'a'.repeat(63)}.${'b'.repeat(63)}.${'c'.repeat(17)}.corp`;
    for (const host of ['git.corp', longest])
      assert.deepEqual((await requestSshCertificate(directory, `git@${host}.berlin:22`)).logins, ['git']);
    const targets = [...Array(30).fill(`${longest}.${'s'.repeat(63)}:65535`), 'db.berlin:22', 'git.corp.berlin:22'];
    assert.deepEqual(await requestDefaultSshLogins(directory, targets, () => undefined), [
      ...Array(30).fill(''),
      'alice',
      'git',
    ]);

    await bench.admin.unary(AdminService.revoke, { identity: 'user/alice', reason: 'gone' }, 5_000);
    await assert.rejects(requestSshCertificate(directory, 'web.berlin:22'), isRefused('revoked'));
  });

  it('is not issued to an agent, which receives only the CA keys for its leaf cluster', async (t) => {
    const { registry } = await openBench(t);
    const { directory } = await enrol(t, registry, await makeToken(registry));
    const { certificate, logins, authorities } = await requestSshCertificate(directory, 'web.berlin:22');
    assert.deepEqual([certificate, logins], ['', []]);
    assert.match(authorities.join(), /^ssh-ed25519 \S+ xylem-web\.berlin$/);
    await assert.rejects(requestSshCertificate(directory, 'web.tokyo:22'), isRefused('invalid'));
  });
});

describe('adding a passkey', () => {
  const ROOT = 'root.example';

  /** Builds a WebAuthn registration without attestation, which anyone can forge. */
  function registration(challenge: string): object {
    const { x = '', y = '' } = generateKeyPairSync('ec', { namedCurve: 'P-256' }).publicKey.export({ format: 'jwk' });
    const hex = (text: string): Buffer => Buffer.from(text, 'hex');
    const key = [hex('a5010203262001215820'), Buffer.from(x, 'base64url'), hex('225820'), Buffer.from(y, 'base64url')];
    const id = Buffer.from('phone');
    const rpIdHash = createHash('sha256').update(ROOT).digest();
    const data = Buffer.concat([rpIdHash, hex('4500000000'), Buffer.alloc(16), hex('0005'), id, ...key]);
    // CBOR: {fmt: "none", attStmt: {}, authData: <bytes>}
    const head = hex('a363666d74646e6f6e656761747453746d74a068617574684461746158');
    const clientData = { type: 'webauthn.create', challenge, origin: `https://${ROOT}` };
    const response = {
      clientDataJSON: Buffer.from(JSON.stringify(clientData)).toString('base64url'),
      attestationObject: Buffer.concat([head, Buffer.of(data.length), data]).toString('base64url'),
    };
    const name = id.toString('base64url');
    return { id: name, rawId: name, type: 'public-key', clientExtensionResults: {}, response };
  }

  /** Calls the login routes as a root proxy does. */
  async function openRelay(t: TestContext, { registry }: Bench) {
    const token = await makeToken(registry, { role: 'proxy', leaf: '' });
    const { stored } = await enrol(t, registry, token, { role: 'proxy', name: 'p1' });
    const tls = memoryTlsSource(stored.material);
    const channel = new GrpcChannel({ address: `127.0.0.1:${registry.port}`, tls, serverName: `registry.${DOMAIN}` });
    t.after(() => channel.close());
    return async (path: string, body?: object) => {
      const request = { path, body: body === undefined ? '' : JSON.stringify(body), address: '127.0.0.1' };
      const response = await retryWhileBusy(() => channel.unary(RegistryService.logIn, request, 10_000));
      return JSON.parse(response.body);
    };
  }

  it('A39: requires approval by the user, which a root proxy cannot give with a relayed login', async (t) => {
    const bench = await openBench(t, { root: `${ROOT}:443` });
    const relay = await openRelay(t, bench);
    const key = generatePrivateKey();
    const { request } = createCsr(key);
    const { accessToken, certificate } = await relay(LOGIN_PATH, { user: 'Alice', password: ALICE.password, request });
    const { question } = await relay(PASSKEYS_PATH, { accessToken });
    const add = { name: 'phone', response: registration(question.challenge) };
    assert.equal((await relay(PASSKEYS_PATH, { accessToken, add })).code, 'approval-required');
    const { passkeys, pendingCode } = await relay(PASSKEYS_PATH, { accessToken });
    assert.deepEqual(passkeys, []);

    const own = await enter(t, bench, password(ALICE.password));
    const signed = signRequest(
      APPROVE_PASSKEY_PATH,
      { ...own.material, cert: certificate, key: key.reveal() },
      pendingCode,
    );
    const forged = await sendRaw(bench.registry, post(APPROVE_PASSKEY_PATH, JSON.stringify(signed)));
    assert.match(forged.body, /only a new command line login .* can approve/);
    await assert.rejects(approvePasskey(own.directory, '0'.repeat(20)), isRefused('invalid', /no pending passkey/));
    assert.deepEqual((await relay(PASSKEYS_PATH, { accessToken })).passkeys, []);

    assert.deepEqual(await approvePasskey(own.directory, pendingCode), { user: 'alice', name: 'phone' });
    const after = await relay(PASSKEYS_PATH, { accessToken });
    assert.deepEqual([after.passkeys.length, after.pendingCode], [1, undefined]);
  });

  it('cannot be approved with an ID token that was issued to the web UI', async (t) => {
    const provider = await openProvider(t);
    const oidc = { issuer: provider.issuer, clientId: 'cli', webClientId: 'web', userClaim: 'sub', scopes: ['openid'] };
    const bench = await openBench(t, { oidc });
    assert.equal((await (await openRelay(t, bench))(LOGIN_PATH)).oidc.clientId, 'web');
    const iat = Math.floor(Date.now() / 1_000);
    for (const [aud, refusal] of [
      ['web', isRefused('denied', /only a new command line login/)],
      ['cli', isRefused('invalid', /no pending passkey/)],
    ] as const) {
      const claims = { iss: provider.issuer, aud, sub: 'carol', iat, exp: iat + 300 };
      const proof = idToken((nonce) => provider.sign({ ...claims, nonce }));
      const { directory } = await enter(t, bench, proof);
      await assert.rejects(approvePasskey(directory, '0'.repeat(20)), refusal);
    }
  });
});

describe('a login with a passkey', () => {
  it('A39: accepts a current challenge, but not one that a root proxy dated in the future', async () => {
    const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
    const { x = '', y = '' } = publicKey.export({ format: 'jwk' });
    const point = [Buffer.from('215820', 'hex'), Buffer.from(x, 'base64url'), Buffer.from('225820', 'hex')];
    const cose = Buffer.concat([Buffer.from('a5010203262001', 'hex'), ...point, Buffer.from(y, 'base64url')]);
    const id = Buffer.from('phone').toString('base64url');
    const passkey = { id, publicKey: cose.toString('base64'), counter: 0, name: 'phone', addedAtMs: 0 };
    const user = {
      name: 'alice',
      groups: [],
      disabled: false,
      sshKeys: [],
      passkeys: [passkey],
      published: [],
      changedBy: '',
      changedAtMs: 0,
    };
    const seal = new CookieCipher(Buffer.alloc(32, 'k'));
    const passkeys = new PasskeyService({ ...({} as PasskeyServiceDeps), keys: { seal }, page: 'root.example' });
    const verifyAssertion = async (challenge: string): Promise<boolean> => {
      const clientFields = { type: 'webauthn.get', challenge, origin: 'https://root.example', crossOrigin: false };
      const clientData = Buffer.from(JSON.stringify(clientFields));
      const hash = (data: string | Buffer): Buffer => createHash('sha256').update(data).digest();
      const authenticator = Buffer.concat([hash('root.example'), Buffer.from('0500000000', 'hex')]);
      const response = {
        clientDataJSON: clientData.toString('base64url'),
        authenticatorData: authenticator.toString('base64url'),
        signature: sign('sha256', Buffer.concat([authenticator, hash(clientData)]), privateKey).toString('base64url'),
      };
      return passkeys.verifyAssertion(user, {
        id,
        rawId: id,
        type: 'public-key',
        clientExtensionResults: {},
        response,
      });
    };
    assert.equal(await verifyAssertion(passkeys.question()?.challenge ?? ''), true);
    assert.equal(await verifyAssertion(seal.encrypt(String(Date.now() + 86_400_000), 'passkey')), false);
  });
});

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { connect } from 'node:net';
import { before, test } from 'node:test';
import { EnrolmentError, RENEW_PATH, renewIdentity } from '@xylem/api';
import {
  CertificateIssuer,
  createRootCa,
  joinTokenHash,
  generatePrivateKey,
  memoryTlsSource,
  readIdentityDirectory,
  createCsr,
  signRequest,
} from '@xylem/pki';
import type { JoinToken, TlsMaterial } from '@xylem/pki';
import { GrpcChannel } from '@xylem/grpc';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { AdminService, admin } from '@xylem/wire/admin';
import { StoreDownError } from '../../store/registry-store.ts';
import { DOMAIN, getEnrolmentAddresses, adminChannel, enrol, makeToken } from '../../testing/enrolment.ts';
import { readErrorCode, post, sendRaw } from '../../testing/raw-enrolment.ts';
import type { RawResponse } from '../../testing/raw-enrolment.ts';
import { STORES, startRegistryWithCa, embedded, createTempDir } from '../../testing/world.ts';
import { redeemJoinToken } from './redeem-token.ts';

let request = '';
before(async () => {
  request = createCsr(generatePrivateKey()).request;
});

function joinBody(token: JoinToken, change: Readonly<Record<string, unknown>> = {}): string {
  return JSON.stringify({
    secret: token.secret.reveal(),
    role: 'agent',
    leaf: 'berlin',
    name: 'a1',
    request,
    ...change,
  });
}

async function newRequest(): Promise<string> {
  return createCsr(generatePrivateKey()).request;
}

for (const kind of STORES) {
  test(`A4: exactly one of 100 concurrent uses of a token succeeds, with the ${kind.name}`, async (t) => {
    const registry = await startRegistryWithCa(t, 'r1', await kind.open(t));
    const { authority } = registry;
    assert.ok(authority !== undefined);
    const token = await makeToken(registry);
    const secret = token.secret.reveal();
    const uses = await Promise.all(
      Array.from({ length: 100 }, async (_none, index) => {
        const asked = {
          secret,
          role: 'agent',
          leaf: undefined,
          name: `a${index}`,
          request: await newRequest(),
        } as const;
        // Signing 100 certificates can delay a store request beyond its deadline. A real client then tries again.
        const attempt = () =>
          redeemJoinToken(authority, asked, '127.0.0.1').catch((error) => {
            if (error instanceof StoreDownError && !t.signal.aborted) return attempt();
            throw error;
          });
        return attempt().then(
          ({ identity }) => identity,
          (error: unknown) => (error instanceof Error && 'code' in error ? String(error.code) : String(error)),
        );
      }),
    );
    const won = uses.filter((result) => result.startsWith('leaf/'));
    assert.equal(won.length, 1, uses.join());
    assert.deepEqual(new Set(uses.filter((result) => !result.startsWith('leaf/'))), new Set(['token-refused']));
  });
}

test('A4: a truncated, expired, removed, unknown or mismatched token is rejected', async (t) => {
  const dataDir = await createTempDir(t);
  const registry = await startRegistryWithCa(t, 'r1', await embedded(t), { dataDir });
  const token = await makeToken(registry);
  const short = token.secret.reveal().slice(0, 42);
  assert.equal(readErrorCode(await sendRaw(registry, post('/v1/join', joinBody(token, { secret: short })))), 'invalid');
  const other = `${short}${token.secret.reveal().endsWith('A') ? 'Q' : 'A'}`;
  assert.equal(
    readErrorCode(await sendRaw(registry, post('/v1/join', joinBody(token, { secret: other })))),
    'token-refused',
  );
  const mismatch = await sendRaw(registry, post('/v1/join', joinBody(token, { leaf: 'tokyo' })));
  assert.deepEqual([mismatch.status, readErrorCode(mismatch)], [403, 'token-mismatch']);
  const removed = await makeToken(registry);
  const channel = adminChannel(t, registry, dataDir);
  const fingerprint = joinTokenHash(removed.secret.reveal()).slice(0, 8);
  await channel.unary(AdminService.removeToken, { fingerprint }, WAIT_MS);
  assert.equal(readErrorCode(await sendRaw(registry, post('/v1/join', joinBody(removed)))), 'token-refused');
  assert.equal((await sendRaw(registry, post('/v1/join', joinBody(token)))).status, 200);
});

test('A33: a valid token works from an address that has sent a hundred invalid ones', async (t) => {
  const registry = await startRegistryWithCa(t, 'r1', await embedded(t));
  const token = await makeToken(registry);
  const guesses = Array.from({ length: 100 }, (_none, guess) => `${'x'.repeat(40)}${String(guess).padStart(3, '0')}`);
  const answers = await Promise.all(
    guesses.map((secret) => sendRaw(registry, post('/v1/join', joinBody(token, { secret })))),
  );
  assert.deepEqual(new Set(answers.map(({ status }) => status)), new Set([401]));
  assert.equal((await sendRaw(registry, post('/v1/join', joinBody(token)))).status, 200);
});

test('A5: a malicious name gets a 400 that does not echo it, and cannot inject log lines', async (t) => {
  const registry = await startRegistryWithCa(t, 'r1', await embedded(t));
  const token = await makeToken(registry);
  const names = [
    'a\r\nb',
    '$(reboot)',
    '`id`',
    '"\'<img onerror=x>',
    '../../etc',
    'a%2fb',
    '\u202eexe',
    '\0',
    'A1',
    '-a',
  ];
  for (const name of [...names, 'a'.repeat(64), '\u001b]52;c;x\u0007', '__proto__', '']) {
    for (const change of [{ name }, { leaf: name }, { secret: name }, { request: name }, { role: name }]) {
      const answer = await sendRaw(registry, post('/v1/join', joinBody(token, change)));
      assert.deepEqual([answer.status, readErrorCode(answer)], [400, 'invalid'], JSON.stringify(change));
      if (name.length > 2) assert.ok(!answer.body.includes(JSON.stringify(name).slice(1, -1)), answer.body);
    }
  }
  for (const line of registry.lines) assert.doesNotThrow(() => JSON.parse(line), line);
  assert.equal((await sendRaw(registry, post('/v1/join', joinBody(token)))).status, 200, 'the token is still good');
});

test('A5: bodies that are too large, chunked, not JSON or have unknown fields are rejected', async (t) => {
  const registry = await startRegistryWithCa(t, 'r1', await embedded(t));
  const token = await makeToken(registry);
  const body = joinBody(token);
  const send = (bytes: Buffer | string): Promise<RawResponse> => sendRaw(registry, bytes);
  const huge = await send(post('/v1/join', joinBody(token, { name: 'a'.repeat(1024 * 1024) })));
  assert.ok(huge.status === 413 || huge.status === 0, String(huge.status));
  const claims = await send(post('/v1/join', '{}', { 'content-length': '8193' }));
  assert.deepEqual([claims.status, readErrorCode(claims)], [413, 'too-large']);
  const cases: readonly (readonly [number, Buffer | string])[] = [
    [400, post('/v1/join', joinBody(token, { admin: true }))],
    [400, post('/v1/join', `${body}x`)],
    [400, post('/v1/join', '[]')],
    [400, post('/v1/join', 'null')],
    [400, post('/v1/join', Buffer.from([0xff, 0xfe, 0x7b]))],
    [400, post('/v1/join', body, { 'content-type': 'text/plain' })],
    [400, post('/v1/join', body, { expect: '100-continue' })],
    [
      400,
      'POST /v1/join HTTP/1.1\r\nhost: x\r\ncontent-type: application/json\r\ntransfer-encoding: chunked\r\n\r\n0\r\n\r\n',
    ],
    [404, post('/v1/join/', body)],
    [404, post('/v1/join?secret=x', body)],
    [404, post('//v1/join', body)],
    [405, 'GET /v1/join HTTP/1.1\r\nhost: x\r\n\r\n'],
    [400, post('/v1/renew', '{}').toString().replace('POST', 'post')],
  ];
  for (const [status, bytes] of cases) {
    const answer = await send(bytes);
    assert.ok([status, 0].includes(answer.status), `${String(bytes).slice(0, 80)}: ${answer.status}`);
  }
  const both = post('/v1/join', body, { 'transfer-encoding': 'chunked' });
  assert.ok([400, 0].includes((await send(both)).status));
  assert.equal((await send(post('/v1/join', body))).status, 200, 'the token is still good');
});

function renewal(holder: TlsMaterial): string {
  return JSON.stringify({ generation: 99, ...signRequest(RENEW_PATH, holder, request) });
}

test('A1: a renewal is rejected unless it is signed with the key of a certificate from this CA', async (t) => {
  const registry = await startRegistryWithCa(t, 'r1', await embedded(t));
  const { stored } = await enrol(t, registry, await makeToken(registry));
  const others = new CertificateIssuer({ domain: DOMAIN, root: await createRootCa(DOMAIN) });
  const { ca, cert, key } = await others.issue({ kind: 'agent', leaf: 'berlin', agent: 'a1' }, 60_000);
  const foreign = { ca, cert, key: key.reveal() };
  const swapped = { ...signRequest(RENEW_PATH, stored.material, request), request: await newRequest(), generation: 1 };
  for (const body of [
    renewal(foreign),
    renewal({ ...stored.material, key: foreign.key }),
    renewal({ ...stored.material, cert: 'none' }),
    JSON.stringify(swapped),
    JSON.stringify({ generation: 1, ...signRequest('/v1/publish', stored.material, request) }),
  ]) {
    const answer = await sendRaw(registry, post(RENEW_PATH, body));
    assert.deepEqual([answer.status, readErrorCode(answer)], [401, 'certificate-refused']);
  }
  assert.equal((await sendRaw(registry, post(RENEW_PATH, renewal(stored.material)))).status, 200);
});

test('A3: user certificates cannot be renewed', async (t) => {
  const dataDir = await createTempDir(t);
  const registry = await startRegistryWithCa(t, 'r1', await embedded(t), { dataDir });
  const user = readIdentityDirectory(join(dataDir, 'admin')).material;
  const asUser = await sendRaw(registry, post(RENEW_PATH, renewal(user)));
  assert.deepEqual([asUser.status, readErrorCode(asUser)], [400, 'invalid']);
});

for (const kind of STORES) {
  test(`A6: renewing with a superseded key reports both machines and locks out neither, with the ${kind.name}`, async (t) => {
    const dataDir = await createTempDir(t);
    const file = join(dataDir, 'audit.jsonl');
    const audit = { required: false, file };
    const registry = await startRegistryWithCa(t, 'r1', await kind.open(t), { dataDir, audit });
    const old = await enrol(t, registry, await makeToken(registry));
    // Follow the documented way to move an agent: use a token for its name on the new machine.
    const moved = await enrol(t, registry, await makeToken(registry, { name: 'a1' }));
    const stolen = await sendRaw(registry, post(RENEW_PATH, renewal(old.stored.material)), { from: '127.0.0.9' });
    assert.deepEqual([stolen.status, readErrorCode(stolen)], [409, 'replaced']);
    await assert.rejects(renewIdentity(old.directory, getEnrolmentAddresses(registry)), (error: unknown) => {
      return error instanceof EnrolmentError && error.code === 'replaced' && error.final;
    });
    assert.equal((await renewIdentity(moved.directory, getEnrolmentAddresses(registry))).facts.generation, 3);
    const both = /"identity\.rivals".*leaf\/berlin\/agent\/a1.*"newer":"127\.0\.0\.1","older":"127\.0\.0\.9"/;
    assert.match(readFileSync(file, 'utf8'), both);
    assert.ok(registry.lines.some((line) => line.includes('"error"') && line.includes('127.0.0.9')));
    const metrics = await (await fetch(`http://127.0.0.1:${registry.opsPort}/metrics`)).text();
    assert.match(metrics, /^xylem_identities_rivals_total [1-9]/m);
  });
}

test('A32: an administrator from the policy can add agents but cannot rotate the CA', async (t) => {
  const dataDir = await createTempDir(t);
  const registry = await startRegistryWithCa(t, 'r1', await embedded(t), { dataDir });
  const { keyring } = registry.authority ?? assert.fail('no authority');
  const yaml = 'admins: [eve]\nrules: []\n';
  const user = admin.PutUserRequest.fromPartial({ name: 'eve' });
  await adminChannel(t, registry, dataDir).unary(AdminService.putUser, user, WAIT_MS);
  const policy = { yaml, expectedVersion: 0n, checkOnly: false };
  assert.deepEqual(
    (await adminChannel(t, registry, dataDir).unary(AdminService.setPolicy, policy, WAIT_MS)).problems,
    [],
  );
  const { ca, cert, key } = await keyring.issuer.issue({ kind: 'user', user: 'eve' }, 60_000);
  const tls = memoryTlsSource({ ca, cert, key: key.reveal() });
  const eve = new GrpcChannel({ address: `127.0.0.1:${registry.port}`, tls, serverName: `registry.${DOMAIN}` });
  t.after(() => eve.close());
  const update = { leaf: '', name: '', ttlSeconds: 60 };
  assert.ok(
    (await eve.unary(AdminService.addToken, { ...update, leaf: 'berlin', role: admin.Role.ROLE_AGENT }, WAIT_MS))
      .token !== '',
  );
  const denied = /only a registry's local administrator/;
  const step = { step: admin.RotationStep.ROTATION_STEP_FORWARD, force: true };
  await assert.rejects(eve.unary(AdminService.rotateAuthority, step, WAIT_MS), denied);
});

test('a registry cannot be revoked, because it holds the CA key', async (t) => {
  const dataDir = await createTempDir(t);
  const registry = await startRegistryWithCa(t, 'r1', await embedded(t), { dataDir });
  const own = adminChannel(t, registry, dataDir);
  const change = { identity: 'registry/r2', reason: 'its disk was stolen' };
  await assert.rejects(own.unary(AdminService.revoke, change, WAIT_MS), /remove its access to the store, then/);
});

test('A13: a stalled handshake, header or body times out', async (t) => {
  const registry = await startRegistryWithCa(t, 'r1', await embedded(t));
  const silent = connect({ host: '127.0.0.1', port: registry.enrolPort });
  silent.on('error', () => undefined);
  const silentEnd = new Promise<void>((resolve) => silent.once('close', () => resolve()));
  const [head, body] = await Promise.all([
    sendRaw(registry, 'POST /v1/join HTTP/1.1\r\nhost: x\r\n'),
    sendRaw(registry, post('/v1/join', '{"secret":', { 'content-length': '100' })),
    silentEnd,
  ]);
  assert.ok([0, 408].includes(head.status) && [0, 400, 408].includes(body.status), `${head.status} ${body.status}`);
});

test('A33: joins succeed despite 1,200 idle connections, even from the same address', async (t) => {
  const registry = await startRegistryWithCa(t, 'r1', await embedded(t));
  const flood = { host: '127.0.0.1', port: registry.enrolPort, localAddress: '127.0.0.9' };
  let open = 1_200;
  const connected = Array.from({ length: open }, () => {
    const socket = connect(flood).once('close', () => (open -= 1));
    t.after(() => socket.destroy());
    return new Promise<void>((resolve) => {
      socket.once('connect', resolve).once('close', () => resolve());
      socket.on('error', () => undefined);
    });
  });
  await Promise.all(connected);
  for (const [name, from] of [
    ['a1', '127.0.0.8'],
    ['a2', '127.0.0.9'],
  ] as const) {
    const token = await makeToken(registry);
    assert.equal((await sendRaw(registry, post('/v1/join', joinBody(token, { name })), { from })).status, 200);
    assert.ok(open > 0, `${from} waited until the idle connections had timed out`);
  }
});

test('A25: join secrets never appear in logs, audit entries or responses', async (t) => {
  const dataDir = await createTempDir(t);
  const file = join(dataDir, 'audit.jsonl');
  const audit = { required: true, file };
  const registry = await startRegistryWithCa(t, 'r1', await embedded(t), { dataDir, audit });
  const token = await makeToken(registry);
  const { stored } = await enrol(t, registry, token);
  await sendRaw(registry, post('/v1/join', joinBody(token, { name: 'a2' })));
  const metrics = await (await fetch(`http://127.0.0.1:${registry.opsPort}/metrics`)).text();
  const everything = [...registry.lines, readFileSync(file, 'utf8'), metrics].join('\n');
  const keyLine = stored.material.key.split('\n')[1] ?? '';
  for (const secret of [token.secret.reveal(), joinTokenHash(token.secret.reveal()), keyLine, 'PRIVATE KEY']) {
    assert.ok(secret.length > 8 && !everything.includes(secret), 'a secret was written down');
  }
  assert.match(everything, /"identity\.joined"/);
});

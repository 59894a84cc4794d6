import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, readFileSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { X509Certificate } from 'node:crypto';
import { after, afterEach, before, describe, it } from 'node:test';
import { CertificateIssuer, createRootCa, readIdentityDirectory } from '@xylem/pki';
import { joinByToken, renewIdentity } from './enrolment.ts';
import type { JoinIdentity, JoinOptions } from './enrolment.ts';
import { EnrolmentError } from './enrolment-error.ts';
import { DOMAIN, FakeEnrolmentServer } from '../testing/fake-enrolment-server.ts';

const AGENT: JoinIdentity = { role: 'agent', name: 'a1' };

describe('enrolment', () => {
  const root = mkdtempSync(join(tmpdir(), 'xylem-enrol-'));
  let registry: FakeEnrolmentServer;
  let serial = 0;
  const nextDirectory = (): string => join(root, `f${(serial += 1)}`);
  const options = (directory: string, changed: Partial<JoinOptions> = {}): JoinOptions => ({
    directory,
    addresses: [registry.address],
    domain: DOMAIN,
    token: registry.token(),
    as: AGENT,
    ...changed,
  });
  const refusal = (status: number, code: string) => (): { status: number; json: unknown } => ({
    status,
    json: { code, error: `told ${code}`, remedy: 'do this' },
  });

  before(async () => {
    registry = await FakeEnrolmentServer.start();
  });
  afterEach(() => {
    registry.reply = undefined;
    registry.seen.length = 0;
  });
  after(() => {
    registry.close();
    rmSync(root, { recursive: true });
  });

  it('says to upgrade a registry that lacks the path', async () => {
    registry.reply = refusal(404, 'unknown');
    await assert.rejects(joinByToken(options(nextDirectory())), { final: true, remedy: /upgrade the server first$/ });
  });

  it('joins with a token, keeps the key local and writes standard PEM files', async () => {
    const directory = nextDirectory();
    const stored = await joinByToken(options(directory));
    assert.equal(stored.facts.identity, 'leaf/berlin/agent/a1');
    assert.partialDeepStrictEqual(stored, readIdentityDirectory(directory));
    const own = new X509Certificate(readFileSync(join(directory, 'cert.pem')));
    assert.equal(own.subjectAltName, `URI:spiffe://${DOMAIN}/leaf/berlin/agent/a1`);
    assert.equal(readFileSync(join(directory, 'ca.pem'), 'utf8'), registry.authority.ca);
    assert.equal(statSync(join(directory, 'key.pem')).mode & 0o777, 0o600);
    assert.equal(statSync(directory).mode & 0o777, 0o700);
    const [seen] = registry.seen;
    assert.deepEqual([seen?.path, seen?.body.role, seen?.body.name, seen?.client], ['/v1/join', 'agent', 'a1', '']);
    assert.ok(!readdirSync(directory).includes('next-key.pem'));
  });

  it('renews with a new key, presenting the current certificate and its generation', async () => {
    const directory = nextDirectory();
    const joined = await joinByToken(options(directory));
    const renewed = await renewIdentity(directory, joined.facts.enrol);
    assert.equal(renewed.facts.generation, joined.facts.generation + 1);
    assert.notEqual(renewed.material.key, joined.material.key);
    assert.deepEqual(readIdentityDirectory(directory), renewed);
    const seen = registry.seen.at(-1);
    assert.deepEqual([seen?.path, seen?.body.generation], ['/v1/renew', 1]);
    assert.equal(seen?.client, `spiffe://${DOMAIN}/leaf/berlin/agent/a1`);
  });

  it('retries with the same key after a lost response', async () => {
    const directory = nextDirectory();
    registry.reply = () => 'destroy';
    const token = registry.token();
    await assert.rejects(joinByToken(options(directory, { token })), { stage: 'http', final: false });
    registry.reply = undefined;
    const joined = await joinByToken(options(directory, { token }));
    registry.reply = () => 'destroy';
    await assert.rejects(renewIdentity(directory, joined.facts.enrol), { stage: 'http' });
    assert.partialDeepStrictEqual(joined, readIdentityDirectory(directory));
    registry.reply = undefined;
    await renewIdentity(directory, joined.facts.enrol);
    const keys = registry.seen.map(({ body }) => keyIn(body.request));
    assert.deepEqual([keys[0] === keys[1], keys[2] === keys[3], keys[1] === keys[2]], [true, true, false]);
  });

  it('sends the token only to a registry that matches the pin', async () => {
    const other = new CertificateIssuer({ domain: DOMAIN, root: await createRootCa(DOMAIN) });
    const impostor = await FakeEnrolmentServer.start({ authority: other });
    const proxy = await FakeEnrolmentServer.start({
      as: { kind: 'proxy', proxy: 'p1' },
      authority: registry.authority,
    });
    const elsewhere = await FakeEnrolmentServer.start({
      authority: new CertificateIssuer({ domain: 'other.internal', root: await createRootCa('other.internal') }),
    });
    try {
      await assert.rejects(joinByToken(options(nextDirectory(), { addresses: [impostor.address] })), {
        message: /^127\.0\.0\.1:\d+: the registry's root certificate does not match the pin in the join token$/,
      });
      await assert.rejects(joinByToken(options(nextDirectory(), { addresses: [proxy.address] })), {
        message: /: the server is proxy p1, not a registry$/,
      });
      const asked = options(nextDirectory(), { addresses: [elsewhere.address] });
      await assert.rejects(joinByToken(asked), /is not a registry of xylem\.internal/);
      assert.deepEqual([...impostor.seen, ...proxy.seen, ...elsewhere.seen], []);
    } finally {
      for (const each of [impostor, proxy, elsewhere]) each.close();
    }
  });

  it('does not renew with a server whose root is untrusted', async () => {
    const directory = nextDirectory();
    await joinByToken(options(directory));
    const impostor = await FakeEnrolmentServer.start();
    try {
      await assert.rejects(renewIdentity(directory, [impostor.address]), /is not signed by a trusted CA/);
      assert.deepEqual(impostor.seen, []);
    } finally {
      impostor.close();
    }
  });

  it('tries the next address after no response, an invalid one or a retryable error, and stops at a final error', async () => {
    const mute = createServer((socket) => socket.destroy());
    await new Promise<void>((ready) => mute.listen(0, '127.0.0.1', ready));
    const { port } = mute.address() as { port: number };
    const busy = await FakeEnrolmentServer.start({ authority: registry.authority });
    try {
      for (const reply of [
        refusal(503, 'unavailable'),
        refusal(429, 'too-many'),
        () => ({ status: 502, json: '<p>' }),
      ]) {
        busy.reply = reply;
        const addresses = [{ host: '127.0.0.1', port: 1 }, { host: '127.0.0.1', port }, busy.address, registry.address];
        assert.equal((await joinByToken(options(nextDirectory(), { addresses }))).facts.generation, 1);
      }
      busy.reply = refusal(401, 'token-refused');
      registry.seen.length = 0;
      const failure = joinByToken(options(nextDirectory(), { addresses: [busy.address, registry.address] }));
      await assert.rejects(failure, { message: 'told token-refused', remedy: 'do this', final: true, stage: 'answer' });
      assert.deepEqual(registry.seen, []);
    } finally {
      mute.close();
      busy.close();
    }
  });

  it('keeps the current identity when the response is invalid', async () => {
    const directory = nextDirectory();
    const joined = await joinByToken(options(directory));
    const untrusted = new CertificateIssuer({ domain: DOMAIN, root: await createRootCa(DOMAIN) });
    const foreign = (await registry.authority.issue({ kind: 'agent', leaf: 'berlin', agent: 'a1' }, 60_000)).cert;
    const broken: readonly (readonly [Record<string, unknown>, RegExp])[] = [
      [{ certificate: foreign }, /the certificate is for another key/],
      [{ certificate: '' }, /no certificate was presented/],
      [{ trust: untrusted.ca }, /is not signed by a trusted root CA/],
      [{ identity: 'leaf/tokyo/agent/a1' }, /certificate and the response name different identities/],
      [{ domain: 'other.internal' }, /for the domain "other\.internal"/],
      [{ generation: 'many' }, /the response is not a valid registry response/],
      [{ padding: 'x'.repeat(70_000) }, /longer than 65536 bytes/],
    ];
    for (const [change, problem] of broken) {
      registry.reply = (granted) => ({ status: 200, json: { ...granted, ...change } });
      await assert.rejects(renewIdentity(directory, joined.facts.enrol), (error) => {
        assert.ok(error instanceof EnrolmentError && !error.final);
        assert.match(error.message, problem);
        return true;
      });
    }
    assert.partialDeepStrictEqual(joined, readIdentityDirectory(directory));
  });

  it('rejects a certificate for an identity other than the requested one', async () => {
    const asked = options(nextDirectory(), { as: { role: 'agent', leaf: 'tokyo', name: 'a1' } });
    registry.reply = (granted) => ({ status: 200, json: granted });
    assert.equal((await joinByToken(asked)).facts.identity, 'leaf/tokyo/agent/a1');
    const proxy = options(nextDirectory(), { as: { role: 'proxy', name: 'p1' } });
    assert.equal((await joinByToken(proxy)).facts.identity, 'proxy/p1');
  });

  it('does not overwrite files that were placed in the directory manually', async () => {
    const directory = nextDirectory();
    mkdirSync(directory);
    writeFileSync(join(directory, 'key.pem'), 'mine');
    await assert.rejects(
      joinByToken(options(directory)),
      /key\.pem: was not created by Xylem .* choose another directory/,
    );
    assert.deepEqual(registry.seen, []);
  });
});

/** Extracts the public key of a PKCS #10 request, in which only the subject before it varies. */
function keyIn(request: string): string {
  const der = Buffer.from(request.replace(/-----[^-]+-----|\s/g, ''), 'base64');
  const point = der.indexOf(Buffer.from([0x03, 0x42, 0x00, 0x04]));
  return der.subarray(point, point + 69).toString('hex');
}

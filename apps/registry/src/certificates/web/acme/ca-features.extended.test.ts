/** Tests renewal information and external account binding against a Pebble that has both. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { X509Certificate, randomBytes } from 'node:crypto';
import { after, before, test } from 'node:test';
import type { TestContext } from 'node:test';
import { createServer, setDefaultCACertificates } from 'node:tls';
import { freeAddress, NEWER_PEBBLE, startPebble } from '@xylem/testkit';
import type { Pebble } from '@xylem/testkit';
import { openRegistryStore } from '../../../store/registry-store.ts';
import { embedded } from '../../../testing/world.ts';
import { AcmeClient } from './client.ts';
import { ACME_KEYS, decodeAcmeCertificate } from './records.ts';
import { AcmeRenewer } from './renewer.ts';
import { acmeCertificateId } from './x509.ts';

const HOUR_MS = 3_600_000;
const HMAC_KEY = randomBytes(32).toString('base64url');
const ACCOUNT = { contact: 'me@example.org', externalAccount: { keyId: 'team', keyEnv: 'ACME_HMAC_KEY' } };

let pebble: Pebble;
let manager: AcmeRenewer;
const challengeServer = createServer({
  ALPNProtocols: ['acme-tls/1'],
  SNICallback: (name, use) => void manager.challengeFor(name).then((context) => use(null, context), use),
}).on('secureConnection', (socket) => socket.on('error', () => undefined).resume());

function selfSign(...flags: string[]): { cert: string; key: string } {
  const request = 'req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN=localhost -keyout -';
  const key = execFileSync('openssl', [...request.split(' '), ...flags], { encoding: 'utf8', stdio: 'pipe' });
  return { cert: new X509Certificate(key).toString(), key };
}

before(async () => {
  const tls = selfSign('-addext', 'subjectAltName=DNS:localhost');
  setDefaultCACertificates([tls.cert]);
  const challengePort = Number((await freeAddress()).split(':')[1]);
  challengeServer.listen(challengePort, '127.0.0.1');
  pebble = await startPebble({ tls, challengePort, build: NEWER_PEBBLE, externalAccounts: { team: HMAC_KEY } });
});
after(() => challengeServer.close());

async function setUp(t: TestContext) {
  const store = openRegistryStore(await embedded(t), () => undefined);
  t.after(() => store.close());
  t.mock.timers.enable({ apis: ['Date'], now: Date.now() });
  process.env['ACME_HMAC_KEY'] = HMAC_KEY;
  const account = { ...ACCOUNT, directory: pebble.directory };
  const certificate = async () =>
    (await store.read(ACME_KEYS.certificate, decodeAcmeCertificate)).record ?? assert.fail();
  return {
    certificate,
    async client(): Promise<AcmeClient> {
      const { record: accountKey = '' } = await store.read(ACME_KEYS.account, (text) => text);
      return AcmeClient.open({ ...account, accountKey, signal: t.signal });
    },
    async suggest(startHours: number, endHours: number): Promise<void> {
      const [start, end] = [startHours, endHours].map((hours) => new Date(Date.now() + hours * HOUR_MS));
      const ARIResponse = JSON.stringify({ suggestedWindow: { start, end }, explanationURL: 'https://ca.test/why' });
      const body = JSON.stringify({ Certificate: (await certificate()).cert, ARIResponse });
      assert.equal((await fetch(`${pebble.management}/set-renewal-info/`, { method: 'POST', body })).status, 200);
    },
    /** Runs a new manager, like a restarted registry, and returns what it reported. */
    async reconcile(afterHours = 0, changes: object = {}): Promise<string> {
      t.mock.timers.tick(afterHours * HOUR_MS);
      let log = '';
      const onEvent = (event: unknown): void => void (log += JSON.stringify(event));
      const options = { ...account, store, names: ['root.test'], apps: () => [], hasRootProxy: () => true };
      manager = new AcmeRenewer({ ...options, onEvent, onHintProblem: onEvent, ...changes });
      await manager.reconcile();
      await manager.close();
      return log;
    },
  };
}

test('a certificate ID has the DER form of the serial number, as in the example of RFC 9773', () => {
  const keyId = ['-addext', 'authorityKeyIdentifier=DER:3016801469885B6B87464041E1B37B847BA0AE2CDE01C8D4'];
  const ids = ['0x87654321', '0x0102'].map((serial) =>
    acmeCertificateId(selfSign(...keyId, '-set_serial', serial).cert),
  );
  assert.deepEqual(ids, ['aYhba4dGQEHhs3uEe6CuLN4ByNQ.AIdlQyE', 'aYhba4dGQEHhs3uEe6CuLN4ByNQ.AQI']);
});

test('explains a missing or invalid binding, and needs the HMAC key only to register', async (t) => {
  const { reconcile } = await setUp(t);
  assert.match(await reconcile(0, { externalAccount: undefined }), /set acme.externalAccount/);
  for (const [key, expected] of [
    ['', /keyEnv: the named environment variable is unset/],
    ['not a key', /keyEnv: the key is not base64url/],
    [randomBytes(32).toString('base64url'), /"failed".*external account binding/i],
    [HMAC_KEY, /"renewed"/],
  ] as const) {
    process.env['ACME_HMAC_KEY'] = key;
    assert.match(await reconcile(4), expected);
  }
  process.env['ACME_HMAC_KEY'] = '';
  assert.match(await reconcile(0, { apps: () => ['wiki.test'] }), /"renewed","names":"root.test wiki.test"/);
});

test('replaces a revoked certificate at the next check, and tells the CA which one', async (t) => {
  const world = await setUp(t);
  assert.match(await world.reconcile(), /"renewed"/);
  assert.equal(await world.reconcile(), '');
  const [{ cert }, client] = [await world.certificate(), await world.client()];
  const certificate = new X509Certificate(cert).raw.toString('base64url');
  await client.post(new URL('/revoke-cert', pebble.directory).href, { certificate });
  assert.equal(await world.reconcile(5), '', 'Retry-After is six hours');
  const post = t.mock.method(AcmeClient.prototype, 'post');
  assert.match(await world.reconcile(1), /"renewed"/);
  const order = post.mock.calls.find(({ arguments: [, payload = {}] }) => 'identifiers' in payload);
  assert.equal(JSON.parse((await order?.result)?.text ?? '{}').replaces, acmeCertificateId(cert));
  assert.equal(await world.reconcile(2), '');
  const unrelated = await client.newOrder(['other.test'], acmeCertificateId(cert));
  assert.equal(JSON.parse(unrelated.text).replaces, undefined, 'a refused replacement becomes a plain order');
});

test('renews within the window, keeps it after an invalid answer, and bounds extreme hints', async (t) => {
  const { reconcile, suggest, certificate } = await setUp(t);
  await reconcile();
  await suggest(20, 21);
  assert.equal(await reconcile(), '');
  const hint = (await certificate()).renewalInfo?.hint;
  assert.equal(await reconcile(6), '');
  await suggest(-1, -2);
  assert.match(await reconcile(13), /^"[^"]*invalid ACME response[^"]*"$/);
  assert.deepEqual((await certificate()).renewalInfo?.hint, hint);
  assert.match(await reconcile(2), /"renewed".*ca.test\/why/);

  await suggest(-2, -1);
  assert.equal(await reconcile(0.5), '');
  assert.match(await reconcile(0.5), /"renewed"/);

  const { notBeforeMs, notAfterMs } = await certificate();
  const lifetimeHours = (notAfterMs - notBeforeMs) / HOUR_MS;
  await suggest(lifetimeHours, lifetimeHours + 1);
  assert.match(await reconcile(0.71 * lifetimeHours), /"renewed"/);
});

import assert from 'node:assert/strict';
import { chmodSync, lutimesSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, afterEach, before, describe, it } from 'node:test';
import { openCredentials } from './credentials.ts';
import type { CredentialEvent, CredentialOptions } from './credentials.ts';
import { joinByToken, renewIdentity, requestRenewal } from '../joining/enrolment.ts';
import { generatePrivateKey, installIdentity, readIdentityDirectory, formatJoinToken } from '@xylem/pki';
import type { EnrolmentAddress, Identity } from '@xylem/pki';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import type { AutoRenewingIdentity } from './auto-renewing-identity.ts';
import { DOMAIN, FakeEnrolmentServer } from '../testing/fake-enrolment-server.ts';

const AGENT: Identity = { kind: 'agent', leaf: 'berlin', agent: 'a1' };

describe('credentials of a service', () => {
  const root = mkdtempSync(join(tmpdir(), 'xylem-credentials-'));
  const opened: AutoRenewingIdentity[] = [];
  let registry: FakeEnrolmentServer;
  let serial = 0;
  let events: CredentialEvent[] = [];
  let onNextEvent: ((item: CredentialEvent) => void) | undefined;

  const folder = (): string => join(root, `f${(serial += 1)}`);
  const open = async (
    directory: string,
    changed: Partial<CredentialOptions> & { readonly tokenFile?: string } = {},
  ): Promise<AutoRenewingIdentity> => {
    const { tokenFile, ...rest } = changed;
    const credentials = await openCredentials({
      domain: DOMAIN,
      identity: AGENT,
      folder: { directory, tokenFile, addresses: () => [registry.address], joinCommand: 'xylem join' },
      onEvent: (item) => {
        events.push(item);
        onNextEvent?.(item);
      },
      ...rest,
    });
    opened.push(credentials);
    return credentials;
  };
  const tokenFile = (text = formatJoinToken(registry.token()).reveal()): string => {
    const path = join(root, `token${(serial += 1)}`);
    writeFileSync(path, text, { mode: 0o600 });
    return path;
  };
  const joined = async (): Promise<string> => {
    const directory = folder();
    const as = { role: 'agent', leaf: 'berlin', name: 'a1' } as const;
    await joinByToken({ directory, addresses: [registry.address], domain: DOMAIN, token: registry.token(), as });
    return directory;
  };
  /** Resolves with the next event of the given kind. */
  const waitForEvent = (kind: CredentialEvent['kind']): Promise<CredentialEvent> =>
    new Promise((resolve, reject) => {
      const timer = setTimeout(() => reject(new Error(`no ${kind}, but ${JSON.stringify(events)}`)), WAIT_MS);
      onNextEvent = (item) => {
        if (item.kind !== kind) return;
        clearTimeout(timer);
        resolve(item);
      };
    });

  before(async () => {
    registry = await FakeEnrolmentServer.start();
  });
  afterEach(() => {
    for (const each of opened.splice(0)) each.close();
    registry.reply = undefined;
    registry.ttlMs = 3_600_000;
    registry.seen.length = 0;
    events = [];
    onNextEvent = undefined;
  });
  after(() => {
    registry.close();
    rmSync(root, { recursive: true });
  });

  it('join with the token at first start, and not again at the next', async () => {
    const directory = folder();
    await open(directory, { tokenFile: tokenFile() });
    await open(directory, { tokenFile: join(root, 'token is gone') });
    assert.deepEqual(
      registry.seen.map(({ path }) => path),
      ['/v1/join'],
    );
    assert.deepEqual(
      events.map(({ kind }) => kind),
      ['joined'],
    );
  });

  it('retry while no registry responds, and stop when one rejects the join', async () => {
    const answers = [503, 503];
    registry.reply = (granted) => {
      const status = answers.shift();
      if (status === undefined) return { status: 200, json: granted };
      return { status, json: { code: 'unavailable', error: 'the store does not answer', remedy: '' } };
    };
    await open(folder(), { tokenFile: tokenFile() });
    assert.deepEqual(
      events.map(({ kind }) => kind),
      ['join-failed', 'join-failed', 'joined'],
    );
    registry.reply = () => ({ status: 401, json: { code: 'token-refused', error: 'unknown token', remedy: 'ask' } });
    await assert.rejects(open(folder(), { tokenFile: tokenFile() }), {
      message: /^identity\.dir: .* holds no identity, and joining was refused: unknown token; ask$/,
    });
  });

  it('report the command to run when there is no identity', async () => {
    await assert.rejects(open(folder()), {
      message:
        /^identity\.dir: .* holds no identity; create a token on a registry \(xylem tokens add --site berlin --name a1\) and run: xylem join$/,
    });
    const missing = { tokenFile: join(root, 'nowhere') };
    await assert.rejects(open(folder(), missing), /tokenFile .*nowhere does not exist; create a token/);
    await assert.rejects(open(folder(), { tokenFile: tokenFile('hunter2') }), (error: Error) => {
      assert.match(error.message, /does not contain a join token; tokens begin with "xylem-join\."$/);
      return !error.message.includes('hunter2');
    });
  });

  it('report why a token file in a closed directory cannot be read', async (t) => {
    const closed = mkdtempSync(join(tmpdir(), 'xylem-closed-'));
    const [directory, path] = [`${closed}-identity`, join(closed, 'token')];
    writeFileSync(path, 'token');
    chmodSync(closed, 0);
    // Modes do not bind root.
    const isRoot = process.geteuid?.() === 0;
    if (isRoot) process.seteuid?.(65_534);
    t.after(() => {
      if (isRoot) process.seteuid?.(0);
      chmodSync(closed, 0o700);
      for (const each of [closed, directory]) rmSync(each, { recursive: true, force: true });
    });
    await assert.rejects(open(directory, { tokenFile: path }), /token: cannot be read: permission denied/);
  });

  for (const file of ['key.pem', 'cert.pem', 'ca.pem', 'identity.json']) {
    it(`recover from an empty ${file} with an earlier version, and give the remedy without one`, async () => {
      const [directory, lost] = [await joined(), await joined()];
      const first = readIdentityDirectory(directory);
      const second = await renewIdentity(directory, [registry.address]);
      for (const path of [join(directory, file), join(directory, 'next-key.pem'), join(lost, file)])
        writeFileSync(path, '');
      await open(directory);
      assert.deepEqual(
        events.map(({ kind }) => kind),
        ['folder-broken', 'renewed'],
      );
      const expected = file === 'key.pem' || file === 'cert.pem' ? first : second;
      assert.equal(registry.seen.at(-1)?.body.certificate, expected.material.cert);
      await assert.rejects(open(lost), /is empty or incomplete.*xylem tokens add.*run xylem join/);
      const as = { role: 'agent', leaf: 'berlin', name: 'a1' } as const;
      await joinByToken({
        directory: lost,
        addresses: [registry.address],
        domain: DOMAIN,
        token: registry.token(),
        as,
      });
    });
  }

  it('restore a key that is emptied while the service runs', async () => {
    registry.ttlMs = 3_000;
    const directory = await joined();
    const credentials = await open(directory);
    writeFileSync(join(directory, 'key.pem'), '');
    await waitForEvent('renewed');
    assert.deepEqual(readIdentityDirectory(directory).material, credentials.current());
  });

  it('prove the present key when they join again', async () => {
    const directory = await joined();
    const as = { role: 'agent', leaf: 'berlin', name: 'a1' } as const;
    await joinByToken({ directory, addresses: [registry.address], domain: DOMAIN, token: registry.token(), as });
    assert.deepEqual(
      registry.seen.map(({ body }) => 'holder' in body),
      [false, true],
    );
  });

  it('reject a directory that contains another identity', async () => {
    const other: Identity = { kind: 'agent', leaf: 'berlin', agent: 'a2' };
    await assert.rejects(open(await joined(), { identity: other }), {
      message: /holds the certificate of agent berlin\/a1, but the configuration specifies agent berlin\/a2; correct/,
    });
  });

  it('renew automatically at half their lifetime and notify listeners', async () => {
    registry.ttlMs = 3_000;
    const credentials = await open(await joined());
    const first = credentials.current().cert;
    const changed = new Promise<string>((resolve) => credentials.onChange(({ cert }) => resolve(cert)));
    await waitForEvent('renewed');
    assert.notEqual(await changed, first);
    assert.equal(credentials.facts().generation, 2);
  });

  it('renew early for a new trust generation, but not for a known one', async () => {
    registry.ttlMs = 10_000;
    const [content, behind] = [await open(await joined()), await open(await joined())];
    content.trustChanged(1);
    behind.trustChanged(2);
    await waitForEvent('renewed');
    assert.deepEqual([content.facts().generation, behind.facts().generation], [1, 2]);
  });

  it('retry a failed renewal, and expire if it never succeeds', async () => {
    registry.ttlMs = 4_000;
    const directory = await joined();
    registry.reply = () => ({ status: 503, json: { code: 'unavailable', error: 'no store', remedy: '' } });
    await open(directory);
    const failed = await waitForEvent('renewal-failed');
    assert.ok(failed.kind === 'renewal-failed' && failed.detail === 'no store');
    registry.reply = undefined;
    await waitForEvent('renewed');
    registry.reply = () => ({ status: 409, json: { code: 'replaced', error: 'a newer one', remedy: 'join' } });
    const refused = await waitForEvent('renewal-refused');
    assert.ok(refused.kind === 'renewal-refused' && refused.detail === 'a newer one; join');
    await waitForEvent('expired');
    registry.reply = undefined;
    await waitForEvent('renewed');
  });

  it('raise the alarm immediately after a refusal', async () => {
    const directory = await joined();
    const { facts, material } = readIdentityDirectory(directory);
    // With 40% of the lifetime left, the renewal is due and the timed alarm is not.
    installIdentity(directory, { facts: { ...facts, issuedAtMs: facts.notAfterMs - 9_000_000 }, material });
    registry.reply = () => ({ status: 409, json: { code: 'replaced', error: 'a newer one', remedy: 'join' } });
    await Promise.all([waitForEvent('renewal-refused'), open(directory)]);
    assert.deepEqual(
      events.map(({ kind }) => kind),
      ['renewal-refused', 'alarm-raised'],
    );
  });

  it('outlast a refusal at startup that the server later undoes', async () => {
    const directory = await joined();
    const { facts, material } = readIdentityDirectory(directory);
    installIdentity(directory, { facts: { ...facts, notAfterMs: Date.now() - 1 }, material });
    const codes = ['denied', 'replaced'];
    registry.reply = (granted) => {
      const code = codes.shift();
      return code === undefined ? { status: 200, json: granted } : { status: 403, json: { code, error: 'no' } };
    };
    await open(directory, { retriesRefusal: true });
    assert.deepEqual(
      events.map(({ kind }) => kind),
      ['renewal-refused', 'renewed'],
    );
  });

  it('raise the alarm at two thirds of the lifetime, and clear it with the renewal', async () => {
    registry.ttlMs = 6_000;
    const directory = await joined();
    registry.reply = () => ({ status: 503, json: { code: 'unavailable', error: 'no store', remedy: '' } });
    const credentials = await open(directory);
    assert.equal(credentials.isAlarmed(), false);
    const raised = await waitForEvent('alarm-raised');
    assert.ok(raised.kind === 'alarm-raised' && raised.remainingMs <= 2_400, JSON.stringify(raised));
    assert.equal(credentials.isAlarmed(), true);
    registry.reply = undefined;
    await waitForEvent('alarm-cleared');
    assert.equal(credentials.isAlarmed(), false);
    assert.equal(events.filter(({ kind }) => kind === 'alarm-raised').length, 1);
  });

  it('renew immediately when the wall clock jumps forward, and do not delay when it jumps back', async (t) => {
    const wallNow = Date.now;
    const directory = await joined();
    await open(directory);
    const early = waitForEvent('renewed');
    t.mock.method(Date, 'now', () => wallNow() + 40 * 60_000);
    lutimesSync(join(directory, 'current'), 0, 0);
    await early;
    t.mock.restoreAll();
    registry.ttlMs = 3_000;
    const other = await joined();
    await open(other);
    // By this clock, the registry's certificate is not yet valid.
    const inTime = waitForEvent('renewal-failed');
    t.mock.method(Date, 'now', () => wallNow() - 86_400_000);
    lutimesSync(join(other, 'current'), 0, 0);
    await inTime;
  });

  it('recover automatically when the certificate expired during downtime', async () => {
    const directory = await joined();
    const { facts, material } = readIdentityDirectory(directory);
    installIdentity(directory, { facts: { ...facts, notAfterMs: Date.now() - 1 }, material });
    registry.seen.length = 0;
    const answers = [503, 503];
    registry.reply = (granted) => {
      const status = answers.shift();
      if (status === undefined) return { status: 200, json: granted };
      return { status, json: { code: 'unavailable', error: 'the store does not answer', remedy: '' } };
    };
    const credentials = await open(directory, { tokenFile: tokenFile() });
    assert.ok(credentials.notAfterMs() > Date.now() + 3_000_000);
    assert.deepEqual(new Set(registry.seen.map(({ path }) => path)), new Set(['/v1/renew']));
  });

  for (const isTokenValid of [true, false]) {
    it(`after a long absence, ${isTokenValid ? 'use a valid join token' : 'report the wait once and keep asking'}`, async () => {
      const directory = await joined();
      const { facts, material } = readIdentityDirectory(directory);
      installIdentity(directory, { facts: { ...facts, notAfterMs: Date.now() - 1 }, material });
      registry.seen.length = events.length = 0;
      const renewals = () => registry.seen.filter(({ path }) => path === '/v1/renew');
      registry.reply = (granted) => {
        const isJoin = registry.seen.at(-1)?.path === '/v1/join';
        if (isJoin ? isTokenValid : renewals().length > 2) return { status: 200, json: granted };
        const [status, code] = isJoin ? [401, 'token-refused'] : [503, 'approval-pending'];
        return { status, json: { code, error: code, remedy: '' } };
      };
      await open(directory, { tokenFile: tokenFile() });
      assert.deepEqual(
        events.map(({ kind }) => kind),
        isTokenValid ? ['joined'] : ['approval-pending', 'renewed'],
      );
      assert.equal(new Set(renewals().map(({ requestedKey }) => requestedKey)).size, 1, 'an approval is for one key');
    });
  }

  it('use a new join token when no hand-over leads from their root', async (t) => {
    const directory = await joined();
    const { facts, material } = readIdentityDirectory(directory);
    installIdentity(directory, { facts: { ...facts, notAfterMs: Date.now() - 1 }, material });
    const rotated = await FakeEnrolmentServer.start();
    t.after(() => rotated.close());
    const path = tokenFile();
    const failed = waitForEvent('renewal-failed');
    const opening = open(directory, {
      folder: { directory, tokenFile: path, addresses: () => [rotated.address], joinCommand: 'xylem join' },
    });
    await failed;
    assert.equal(rotated.seen.length, 0, 'the old token is not sent to a root that it does not pin');
    writeFileSync(path, formatJoinToken(rotated.token()).reveal());
    await waitForEvent('joined');
    assert.equal((await opening).current().ca, rotated.authority.ca);
  });

  it('renew over an existing connection, and fall back to the enrolment addresses', async () => {
    registry.ttlMs = 5_000;
    const credentials = await open(await joined());
    const bodies: string[] = [];
    credentials.renewThrough((body) => {
      bodies.push(body);
      return Promise.reject(new Error('no tunnel'));
    });
    registry.seen.length = 0;
    credentials.trustChanged(2);
    await waitForEvent('renewed');
    assert.equal(bodies.length, 1);
    assert.deepEqual(JSON.parse(bodies[0] ?? ''), registry.seen[0]?.body);
  });

  it("A170: accept no root CA from a root proxy's answer to a renewal", async (t) => {
    const stored = readIdentityDirectory(await joined());
    const forger = await FakeEnrolmentServer.start();
    t.after(() => forger.close());
    let signer = forger.authority;
    let trust = '';
    const transport = async (body) => {
      const { request, generation } = JSON.parse(body);
      const { cert: certificate, issuedAtMs, notAfterMs } = await signer.sign(AGENT, request, 3_600_000);
      const names = { identity: 'leaf/berlin/agent/a1', domain: DOMAIN, generation: generation + 1 };
      const granted = { ...names, certificate, issuedAtMs, notAfterMs, trust, trustGeneration: 1 };
      return { status: 200, body: JSON.stringify(granted), retryAfterS: 0 };
    };
    const addresses = [registry.address];
    const renew = async () => {
      registry.seen.length = 0;
      const { material } = await requestRenewal(stored, generatePrivateKey(), addresses, transport);
      return [material.ca, registry.seen.length];
    };
    for (trust of [forger.authority.ca, registry.authority.ca + forger.authority.ca])
      assert.deepEqual(await renew(), [registry.authority.ca, 1]);
    // An answer that leaves the roots as they are needs no second request.
    [signer, trust] = [registry.authority, registry.authority.ca];
    assert.deepEqual(await renew(), [registry.authority.ca, 0]);
  });

  it('load a version that another process installed in the directory', async () => {
    const directory = await joined();
    const credentials = await open(directory);
    const replaced = waitForEvent('replaced');
    const as = { role: 'agent', leaf: 'berlin', name: 'a1' } as const;
    await joinByToken({ directory, addresses: [registry.address], domain: DOMAIN, token: registry.token(), as });
    await replaced;
    assert.deepEqual(credentials.current(), readIdentityDirectory(directory).material);
  });

  it('retain their identity when another identity joins in the same directory', async () => {
    registry.ttlMs = 5_000;
    const directory = await joined();
    const other = await open(directory);
    const broken = waitForEvent('folder-broken');
    const as = { role: 'agent', leaf: 'berlin', name: 'a2' } as const;
    await joinByToken({ directory, addresses: [registry.address], domain: DOMAIN, token: registry.token(), as });
    other.trustChanged(99);
    await broken;
    await waitForEvent('renewal-failed');
    assert.deepEqual(
      registry.seen.filter(({ path, client }) => path === '/v1/renew' && client.endsWith('/a2')),
      [],
    );
    assert.notEqual(other.current().cert, readIdentityDirectory(directory).material.cert);
  });

  it('retry at another address when one registry rejects their certificate', async () => {
    const stale = await FakeEnrolmentServer.start({ authority: registry.authority });
    stale.reply = () => ({ status: 401, json: { code: 'certificate-refused', error: 'not valid here', remedy: '' } });
    registry.ttlMs = 3_000;
    const directory = await joined();
    const addresses = (): readonly EnrolmentAddress[] => [stale.address, registry.address];
    await open(directory, { folder: { directory, tokenFile: undefined, addresses, joinCommand: '' } });
    await waitForEvent('renewed');
    assert.ok(stale.seen.length > 0);
    stale.close();
  });
});

// @test-starts: getent
import assert from 'node:assert/strict';
import { generateKeyPairSync, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { after, test } from 'node:test';
import { sshAccountsSchema } from '@xylem/agent/config-keys/ssh-accounts';
import { SshNodeAuthority } from '@xylem/pki';
import { SshAccountGuard } from './guard.ts';
import type { AnnouncedSshLogin } from './guard.ts';
import { readHelperMessage, serveAccountRequest } from './unix-accounts.ts';

/** The helper refuses to create this name, so even a failing test cannot create an account on the host. */
const MISSING = 'xylem-missing';
const directory = mkdtempSync(join(tmpdir(), 'xylem-ssh-accounts-'));
const authoritiesFile = join(directory, 'authorities');
const authority = new SshNodeAuthority(randomBytes(32), 'web.berlin');
writeFileSync(authoritiesFile, `# BEGIN xylem join\n${authority.line}\n`);
after(() => rmSync(directory, { recursive: true }));

function certify(logins: readonly string[], signer = authority, notAfterMs = Date.now() + 300_000): string {
  const key = generateKeyPairSync('ec', { namedCurve: 'P-256' }).publicKey;
  return signer.certify({ key, user: 'carol@example.com', logins, notBeforeMs: 0, notAfterMs });
}

async function check(change: Partial<AnnouncedSshLogin> = {}, settings: object = {}): Promise<string | undefined> {
  const guard = new SshAccountGuard(sshAccountsSchema.parse({ authoritiesFile, ...settings }), { record: () => {} });
  const dial = { user: 'carol@example.com', node: 'web.berlin', port: 22, address: { host: '127.0.0.1', port: 22 } };
  return (await guard.check({ ...dial, login: MISSING, certificate: certify([MISSING, 'root']), ...change }))?.detail;
}

test("a missing account is reported only for the agent's own machine", async () => {
  assert.match(
    (await check()) ?? '',
    /^the account xylem-missing does not exist on this node; .* users set \S+ --add-login ACCOUNT$/,
  );
  assert.equal(await check({ login: 'root' }), undefined);
  assert.equal(await check({ address: { host: '192.0.2.1', port: 22 } }), undefined);
  assert.equal(await check({ node: 'container.berlin' }), undefined);
  assert.equal(await check({ port: 2_222 }), undefined);
  assert.equal(await check({}, { onMissing: 'ignore' }), undefined);
});

test('a login that the certificate does not grant to the dialling user is denied', async () => {
  assert.match((await check({ login: 'daemon' })) ?? '', /does not grant/);
  assert.match((await check({ user: 'dave' })) ?? '', /does not grant dave/);
});

test('a helper that only locks accounts creates none', async () => {
  const request = `${JSON.stringify({ login: MISSING, certificate: certify([MISSING]) })}\n`;
  assert.match(await serveAccountRequest(Readable.from([request]), authoritiesFile, { lockOnly: true }), /only locks/);
});

test('the helper refuses invalid certificates, unusual names and system accounts', async () => {
  const serve = (text: string): Promise<string> => serveAccountRequest(Readable.from([text]), authoritiesFile);
  const create = (login: string, certificate: string): Promise<string> =>
    serve(`${JSON.stringify({ login, certificate })}\n`);
  const [type, body = ''] = certify(['xylem-granted']).split(' ');
  const altered = Buffer.from(body, 'base64').toString('latin1').replace('xylem-granted', MISSING);
  for (const certificate of [
    certify(['another']),
    certify([MISSING], new SshNodeAuthority(randomBytes(32), 'web.berlin')),
    certify([MISSING], authority, Date.now() - 1_000),
    `${type} ${Buffer.from(altered, 'latin1').toString('base64')}`,
    certify([MISSING]).slice(0, 200),
  ])
    assert.match(await create(MISSING, certificate), /no valid SSH certificate/);
  for (const login of ['root', 'daemon', MISSING]) assert.match(await create(login, certify([login])), /reserved/);
  assert.match(await create('a:b', certify(['a:b'])), /not a portable account name/);
  assert.match(await serve('x'.repeat(100_000)), /oversized/);
});

test("the agent passes on the helper's answer, and reports a helper that is not running", async (t) => {
  const settings = { onMissing: 'create', helperSocket: join(directory, 'helper.sock') };
  assert.match(
    (await check({}, settings)) ?? '',
    /cannot be created: the account creation helper at .* did not answer/,
  );
  const answers = ['{"error":"the disk is full"}\n', '{}\n'];
  const helper = createServer((socket) => void readHelperMessage(socket).then(() => socket.end(answers.shift() ?? '')));
  t.after(() => helper.close());
  await once(helper.listen(settings.helperSocket), 'listening');
  assert.match((await check({}, settings)) ?? '', /cannot be created: the disk is full$/);
  assert.equal(await check({}, settings), undefined);
});

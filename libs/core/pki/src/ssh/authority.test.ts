import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { generateKeyPairSync, randomBytes } from 'node:crypto';
import { test } from 'node:test';
import { SshNodeAuthority } from './authority.ts';

const root = generateKeyPairSync('ec', { namedCurve: 'P-256' });
const secret = randomBytes(32);
const notBeforeMs = Date.UTC(2026, 0, 1);
const grant = { user: 'alice', logins: ['alice', 'root'], notBeforeMs, notAfterMs: notBeforeMs + 300_000 };

for (const [kind, { publicKey }] of [
  ['ECDSA', root],
  ['ED25519', generateKeyPairSync('ed25519')],
] as const) {
  test(`ssh-keygen parses the certificate of an ${kind} key correctly`, () => {
    const authority = new SshNodeAuthority(secret, 'web.berlin');
    const env = { ...process.env, TZ: 'UTC' };
    const read = (input: string, flag: string): string =>
      execFileSync('ssh-keygen', [flag, '-f', '-'], { input, encoding: 'utf8', env });
    const shown = read(authority.certify({ ...grant, key: publicKey }), '-L');
    const [, fingerprint = ''] = /(SHA256:\S+)/.exec(read(authority.line, '-l')) ?? [];
    assert.match(shown, new RegExp(`Type: \\S+-cert-v01@openssh.com user certificate\\s+Public key: ${kind}-CERT `));
    assert.ok(shown.includes(`Signing CA: ED25519 ${fingerprint} `), shown);
    assert.match(shown, /Key ID: "alice@web.berlin"[^]*Valid: from 2026-01-01T00:00:00 to 2026-01-01T00:05:00/);
    assert.match(shown, /Principals: \s+alice\s+root\s+Critical Options: \(none\)[^]*permit-pty/);
  });
}

test('each node has its own CA, derived deterministically from the secret', () => {
  const lineOf = (node: string): string => new SshNodeAuthority(secret, node).line;
  assert.equal(lineOf('web.berlin'), lineOf('web.berlin'));
  assert.notEqual(lineOf('web.berlin').split(' ')[1], lineOf('db.berlin').split(' ')[1]);
});

test('refuses to issue a certificate without logins, which would be valid for every account', () => {
  const key = root.publicKey;
  assert.throws(() => new SshNodeAuthority(secret, 'web.berlin').certify({ ...grant, key, logins: [] }), RangeError);
});

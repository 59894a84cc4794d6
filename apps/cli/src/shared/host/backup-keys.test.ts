import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { encryptBackup } from '@xylem/registry/backup';
import { runCommand } from '../../testing/run.ts';
import { unlockBackup } from './backup-keys.ts';

const home = mkdtempSync(join(tmpdir(), 'xylem-backup-keys-'));
after(() => rmSync(home, { recursive: true }));

/** Keys that were generated for this test, and protect nothing. */
const RECIPIENT = 'age170ukf30t22xhzwu83jq63fjw48caky9r5xsnadmrs43zpqe92vdq5fmzcr';
const IDENTITY = 'AGE-SECRET-KEY-1EE9QV9JX9V9G3MQNW8P042RXFYSMZKVWC6D3RQKYQW0NJHLSS4ZQKJQ07E';
const OTHER_IDENTITY = 'AGE-SECRET-KEY-1XMM2D9Q30THWN66WWT6F27MVEYM7U9U7SQVZUC4SLQQ8G5SNLR3QLSNPVF';

function write(name: string, text: string): string {
  writeFileSync(join(home, name), text, { mode: 0o600 });
  return join(home, name);
}

for (const [flags, problem] of [
  [[], /since 0\.9; add --recipient.*--passphrase-file.*--unencrypted/],
  [['--recipient', IDENTITY], /is a private key/],
  [['--recipient', RECIPIENT.slice(0, -1)], /is not an X25519/],
  [['--unencrypted', '--recipient', RECIPIENT], /cannot be used with/],
  [['--unencrypted', '--encrypt'], /cannot be used with/],
  [['--unencrypted', '--passphrase-file', 'file'], /cannot be used with/],
  [['--recipient', RECIPIENT, '--passphrase-file', 'file'], /cannot be used with/],
] as const) {
  test(`xylem backup refuses [${flags.map((flag) => flag.slice(0, 17)).join(' ')}] for a directory and for standard output`, async () => {
    for (const target of [home, '-']) {
      const { status, out, err } = await runCommand(['backup', target, ...flags]);
      assert.deepEqual([status, out, err.includes(IDENTITY)], [2, '', false]);
      assert.match(err, problem);
    }
  });
}

test('a backup opens only with its own kind of key, and the error names that kind', async () => {
  const plain = Buffer.from('plain');
  const forKey = await encryptBackup(plain, { recipients: [RECIPIENT] });
  const [own, other] = [write('own', `# created today\n${IDENTITY}\n`), write('other', OTHER_IDENTITY)];
  const unlock = (bytes: Buffer, flags: object) => unlockBackup(bytes, 'f', flags, () => undefined);
  assert.ok(plain.equals(await unlock(forKey, { identity: [other, own] })));
  for (const [bytes, flags, problem] of [
    [forKey, {}, /provide the private key with --identity/],
    [forKey, { passphraseFile: own }, /provide the private key with --identity/],
    [forKey, { identity: [other] }, /wrong identity/],
    [forKey, { identity: [write('public', RECIPIENT)] }, /this is a public key/],
    [forKey.subarray(0, -1), { identity: [own] }, /truncated or corrupt/],
    [Buffer.from('age-encryption.org/v1\n-> scrypt '), { identity: [own] }, /with a passphrase; omit --identity/],
    [plain, { identity: [own] }, /is not an encrypted backup/],
    [plain, { passphraseFile: own }, /is not an encrypted backup/],
  ] as const)
    await assert.rejects(unlock(bytes, flags), problem);
});

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { test } from 'node:test';
import { gunzipSync, gzipSync } from 'node:zlib';
import { STORE_FORMAT } from '@xylem/store';
import { Secret } from '@xylem/pki';
import { BackupError, decodeBackup, encodeBackup } from './archive.ts';
import type { Backup } from './archive.ts';
import { decryptBackup, encryptBackup, isEncrypted } from './encryption.ts';

const BACKUP: Backup = {
  storeFormat: STORE_FORMAT,
  release: '1.0.0',
  createdAtMs: 1_700_000_000_000,
  revision: 9_007_199_254_740_993n,
  domain: 'xylem.internal',
  registry: 'r1',
  records: [
    { key: '/xylem/authority/v1/a', value: 'two\nlines, "ü", \u2028 and 🌲' },
    { key: '/xylem/authority/v1/b', value: '', ttlMs: 5_000 },
  ],
};

test('a backup reads back unchanged, also with records larger than one piece', async () => {
  const large = { key: '/xylem/authority/v1/c', value: `${randomBytes(500_000).toString('hex')}ü` };
  const backup = { ...BACKUP, records: [large, ...BACKUP.records] };
  assert.deepEqual(await decodeBackup(await encodeBackup(backup), 'f'), backup);
});

test('every truncation is detected, and no changed byte alters the result', async () => {
  const bytes = await encodeBackup(BACKUP);
  for (let at = 0; at < bytes.length; at += 1) {
    await assert.rejects(decodeBackup(bytes.subarray(0, at), 'f'), BackupError, `truncated to ${at} bytes`);
    const changed = Buffer.from(bytes);
    changed[at] = (bytes[at] ?? 0) ^ 0x10;
    // Some bytes of the gzip header, such as its timestamp, carry no data.
    const result = await decodeBackup(changed, 'f').catch((error: unknown) => error);
    if (!(result instanceof BackupError)) assert.deepEqual(result, BACKUP, `byte ${at}`);
  }
});

test('a backup that was edited and compressed again is refused', async () => {
  const text = gunzipSync(await encodeBackup(BACKUP)).toString();
  await assert.rejects(decodeBackup(gzipSync(text.replace('two', 'one')), 'f'), /checksum mismatch/);
  await assert.rejects(decodeBackup(gzipSync(text.replace(/[^\n]*\n$/, '')), 'f'), /the trailer is missing/);
  await assert.rejects(decodeBackup(gzipSync(text + text), 'f'), /data follows the trailer/);
  await assert.rejects(decodeBackup(gzipSync('hello\n'), 'f'), /f is not a Xylem backup/);
});

test('a backup of a newer store format is refused', async () => {
  const newer = await encodeBackup({ ...BACKUP, storeFormat: STORE_FORMAT + 1 });
  await assert.rejects(decodeBackup(newer, 'f'), /has store format \d+ .* upgrade Xylem/);
});

test('an encrypted backup needs its passphrase and all of its bytes', async () => {
  const plain = randomBytes(200_000);
  const passphrase = new Secret('grüne Wiese');
  const sealed = await encryptBackup(plain, { passphrase });
  assert.deepEqual([isEncrypted(sealed), isEncrypted(plain)], [true, false]);
  assert.ok(plain.equals(await decryptBackup(sealed, { passphrase }, 'f')));
  await assert.rejects(decryptBackup(sealed, { passphrase: new Secret('other') }, 'f'), /wrong passphrase/);
  await assert.rejects(decryptBackup(sealed.subarray(0, -1), { passphrase }, 'f'), /truncated or corrupt/);
});

import assert from 'node:assert/strict';
import { chmodSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { after, describe, it } from 'node:test';
import { readSecret } from './key-file.ts';
import { isMountedSecret } from './mounted-secret.ts';

describe('reading a secret', () => {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-secret-'));
  const path = join(directory, 'token');
  after(() => rmSync(directory, { recursive: true }));

  it('reads a private file or standard input, without the trailing newline', async () => {
    writeFileSync(path, 'hunter2\n', { mode: 0o600 });
    assert.equal((await readSecret(path, 'join token')).reveal(), 'hunter2');
    const input = Readable.from([Buffer.from('hun'), Buffer.from('ter2\r\n')]);
    assert.equal((await readSecret('-', 'join token', input)).reveal(), 'hunter2');
  });

  it('rejects a file that others can read, with the remedy and without the content', async () => {
    writeFileSync(path, 'hunter2\n');
    chmodSync(path, 0o640);
    await assert.rejects(readSecret(path, 'join token'), (error: Error) => {
      assert.match(error.message, /token: join token is accessible to other users \(mode 0640\)\. Run: chmod 600/);
      return !error.message.includes('hunter2');
    });
  });

  it('decodes UTF-16 by its BOM, and refuses other encodings, in which different passwords would become equal', async () => {
    const file = join(directory, 'password');
    const utf16 = Buffer.from('\uFEFFtulip-garden-9\r\n', 'utf16le');
    writeFileSync(file, utf16, { mode: 0o600 });
    assert.equal((await readSecret(file, 'password')).reveal(), 'tulip-garden-9');
    assert.equal((await readSecret('-', 'password', Readable.from([utf16]))).reveal(), 'tulip-garden-9');
    const cp1251 = Buffer.from('efe0f0eeebfceceee90d0a', 'hex');
    writeFileSync(file, cp1251);
    await assert.rejects(readSecret(file, 'password'), /password: cannot be read: it is not UTF-8 text/);
    await assert.rejects(readSecret('-', 'password', Readable.from([cp1251])), /it is not UTF-8 text/);
  });

  it('accepts the default modes of mounted secrets, unless others can write to them', async () => {
    const volume = join(directory, 'volume');
    const revision = '..2026_12_25_23_16_09.1234567890';
    mkdirSync(join(volume, revision), { recursive: true });
    writeFileSync(join(volume, revision, 'token'), 'hunter2');
    symlinkSync(revision, join(volume, '..data'));
    symlinkSync(join('..data', 'token'), join(volume, 'token'));
    chmodSync(join(volume, 'token'), 0o644);
    assert.equal((await readSecret(join(volume, 'token'), 'join token')).reveal(), 'hunter2');
    chmodSync(join(volume, 'token'), 0o666);
    await assert.rejects(readSecret(join(volume, 'token'), 'join token'), /accessible to other users/);
    const targets = ['/run/secrets/token', '/run/credentials/a.service/token', '/run/secrets-old/token', '/etc/token'];
    assert.deepEqual(
      targets.map((target) => isMountedSecret('token', () => target)),
      [true, true, false, false],
    );
  });

  it('rejects what is missing, empty or too long', async () => {
    await assert.rejects(readSecret(join(directory, 'none'), 'password'), /none: cannot be read: no such file/);
    await assert.rejects(readSecret('-', 'password', Readable.from(['\n'])), /standard input: is empty; a password/);
    const endless = Readable.from(Array.from({ length: 100 }, () => Buffer.alloc(1_000, 'x')));
    await assert.rejects(readSecret('-', 'password', endless), /standard input: is too long for a password/);
  });
});

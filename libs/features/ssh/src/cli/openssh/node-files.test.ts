import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { sshPublicKey } from '@xylem/pki';
import { saveHostKey, sshFilePath } from './node-files.ts';

test('each new host key of a node is mentioned once, and is saved for ssh', (t) => {
  const config = { identityDir: mkdtempSync(join(tmpdir(), 'xylem-node-files-')) };
  t.after(() => rmSync(config.identityDir, { recursive: true }));
  t.mock.timers.enable({ apis: ['Date'], now: Date.now() });
  const keys = [0, 1, 2].map(() => sshPublicKey(generateKeyPairSync('ed25519').publicKey));
  for (const [target, key, isMentioned] of [
    ['web.berlin:22', 0, false],
    ['web.berlin:22', 0, false],
    ['web.berlin:2222', 1, false],
    ['web.berlin:22', 1, true],
    ['web.berlin:22', 1, false],
    ['web.berlin:22', 0, false],
    ['web.berlin:22', 2, true],
    ['web.berlin:22', 1, false],
  ]) {
    t.mock.timers.tick(120_000);
    const notice = saveHostKey(config, target, keys[key]) ?? '';
    assert.match(
      notice,
      isMentioned ? /^the SSH host key of web\.berlin has changed from SHA256:\S+ to SHA256:/ : /^$/,
    );
    assert.equal(
      readFileSync(sshFilePath(config, target, '.known_hosts'), 'utf8').split(' ')[2],
      keys[key].toString('base64'),
    );
  }
});

for (const [idleMs, expected] of [
  [50_000, 2],
  [70_000, 1],
])
  test(`an unchanged host key is not written again, and ${idleMs} ms after its last use, a new key makes ${expected}`, (t) => {
    const config = { identityDir: mkdtempSync(join(tmpdir(), 'xylem-node-files-')) };
    t.after(() => rmSync(config.identityDir, { recursive: true }));
    t.mock.timers.enable({ apis: ['Date'], now: Date.now() });
    const [first, second] = [0, 1].map(() => sshPublicKey(generateKeyPairSync('ed25519').publicKey));
    const file = sshFilePath(config, 'web.berlin:22', '.known_hosts');
    saveHostKey(config, 'web.berlin:22', first);
    const { ino } = statSync(file);
    t.mock.timers.tick(600_000);
    saveHostKey(config, 'web.berlin:22', first);
    assert.equal(statSync(file).ino, ino);
    t.mock.timers.tick(idleMs);
    saveHostKey(config, 'web.berlin:22', second);
    assert.equal(readFileSync(file, 'utf8').trim().split('\n').length, expected);
  });

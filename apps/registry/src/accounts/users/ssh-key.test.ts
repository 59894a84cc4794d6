import assert from 'node:assert/strict';
import { createHash, generateKeyPairSync, sign } from 'node:crypto';
import { test } from 'node:test';
import { sshString } from '@xylem/pki';
import { isSignedBy, readSshKeys } from './ssh-key.ts';

const BODY = 'AAAAC3NzaC1lZDI1NTE5AAAAIMupSm34pSX2GpjrW2Of7P7sJioN9HLTVIXNI8nFWegH';
const KEY = `ssh-ed25519 ${BODY}`;
const sha256 = (data: string | Buffer): Buffer => createHash('sha256').update(data).digest();

test('keys are stored as one line each, whether they arrive whole or line by line as from the web UI', async () => {
  const block = ['---- BEGIN SSH2 PUBLIC KEY ----', 'Comment: "jürgen"', BODY, '---- END SSH2 PUBLIC KEY ----'];
  assert.deepEqual(await readSshKeys(block, 1), [`${KEY} jürgen`]);
  assert.deepEqual(await readSshKeys([`${KEY} a\n${KEY} b`], 1), [`${KEY} b`]);
  assert.deepEqual(await readSshKeys([], 1), []);
});

test('a truncated key, a line that no record can hold and too many keys are rejected', async () => {
  await assert.rejects(readSshKeys([KEY.slice(0, -8)], 1), /truncated or damaged/);
  await assert.rejects(readSshKeys([`${KEY} ${'x'.repeat(2_048)}`], 1), /longer than 2048 characters/);
  await assert.rejects(readSshKeys([KEY], 0), /at most 0 SSH keys/);
});

test('a security key signs a login only if it was touched, and only that login', async () => {
  const { publicKey, privateKey } = generateKeyPairSync('ed25519');
  const point = Buffer.from(publicKey.export({ format: 'jwk' }).x ?? '', 'base64url');
  const blob = Buffer.concat(['sk-ssh-ed25519@openssh.com', point, 'ssh:'].map(sshString));
  const signed = Buffer.concat([Buffer.from('session'), blob]);
  const signature = (flags: number): Buffer => {
    const trailer = Buffer.of(flags, 0, 0, 0, 1);
    return Buffer.concat([sign(null, Buffer.concat([sha256('ssh:'), trailer, sha256(signed)]), privateKey), trailer]);
  };
  const body = blob.toString('base64');
  assert.equal(await isSignedBy(body, { signed, signature: signature(1) }), true);
  assert.equal(await isSignedBy(body, { signed, signature: signature(0) }), false);
  assert.equal(await isSignedBy(body, { signed: blob, signature: signature(1) }), false);
  assert.equal(await isSignedBy(body, { signed, signature: Buffer.of(1) }), false);
});

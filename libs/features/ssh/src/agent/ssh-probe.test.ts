import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import type { AddressInfo, Socket } from 'node:net';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { readHostPort } from '@xylem/net';
import { generateHostKey, hostKeyBlob, lookUpHostKey, pinDirectory, startTestSshd } from './testing/host-keys.ts';
import { HostKeyStore } from './host-keys.ts';

async function serve(t: TestContext, onConnection: (socket: Socket) => void): Promise<{ address: string }> {
  const server = createServer((socket) => onConnection(socket.on('error', () => undefined).resume()));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close());
  return { address: `127.0.0.1:${(server.address() as AddressInfo).port}` };
}

test('reads the key of a server that offers only one key exchange, cipher and MAC', async (t) => {
  for (const method of [
    'sntrup761x25519-sha512@openssh.com',
    'ecdh-sha2-nistp521',
    'diffie-hellman-group1-sha1',
    'diffie-hellman-group-exchange-sha256',
  ]) {
    const sshd = await startTestSshd(t, [
      `KexAlgorithms ${method}`,
      'Ciphers 3des-cbc',
      'MACs umac-128-etm@openssh.com',
    ]);
    assert.equal(await lookUpHostKey(sshd.directory, sshd), hostKeyBlob(join(sshd.directory, 'host_key')), method);
  }
});

for (const [type, algorithm] of Object.entries({ ecdsa: 'ecdsa-sha2-nistp256', rsa: 'rsa-sha2-256' })) {
  test(`a server with a pinned ${type} key may gain an Ed25519 key`, async (t) => {
    const directory = pinDirectory(t);
    const key = generateHostKey(directory, type);
    const before = await startTestSshd(t, [`HostKey ${key}`, `HostKeyAlgorithms ${algorithm}`]);
    assert.equal(await lookUpHostKey(directory, before), hostKeyBlob(key));
    assert.equal(await lookUpHostKey(directory, await startTestSshd(t, [`HostKey ${key}`])), hostKeyBlob(key));

    const rotated = await startTestSshd(t, []);
    assert.match(await lookUpHostKey(directory, rotated), /^its SSH host key has changed/);
    const next = join(rotated.directory, 'host_key');
    appendFileSync(join(directory, 'host-key-web.pub'), `# The next key:\n${readFileSync(`${next}.pub`, 'utf8')}`);
    assert.equal(await lookUpHostKey(directory, rotated), hostKeyBlob(next));
  });
}

test('a server that offers only a host certificate is pinned by the key in it', async (t) => {
  const directory = pinDirectory(t);
  const [key, ca] = [generateHostKey(directory, 'ecdsa'), generateHostKey(directory, 'ed25519')];
  execFileSync('ssh-keygen', ['-q', '-s', ca, '-h', '-I', 'web', `${key}.pub`]);
  const only = 'HostKeyAlgorithms ecdsa-sha2-nistp256-cert-v01@openssh.com';
  const sshd = await startTestSshd(t, [`HostKey ${key}`, `HostCertificate ${key}-cert.pub`, only]);
  assert.equal(await lookUpHostKey(directory, sshd), hostKeyBlob(key));
});

test('lines before the identification are skipped, and a server is probed once for many dials', async (t) => {
  const sshd = await startTestSshd(t, []);
  let probes = 0;
  const { address } = await serve(t, (socket) => {
    probes += 1;
    socket.write('Authorized use only.\nNo SSH-1 here.\r\n');
    socket.pipe(connect(readHostPort(sshd.address)).on('error', () => undefined)).pipe(socket);
  });
  const keys = new HostKeyStore({ directory: sshd.directory, resolve: undefined });
  for (const node of ['web', 'web', 'db']) assert.equal((await keys.of(node, 22, readHostPort(address))).kind, 'known');
  writeFileSync(join(sshd.directory, 'host-key-web.pub'), 'ssh-ed25519 AAAAother\n');
  for (let dial = 0; dial < 3; dial += 1)
    assert.equal((await keys.of('web', 22, readHostPort(address))).kind, 'failed');
  assert.equal(probes, 1);
});

test('a failed probe falls back to the pinned key, and an invalid pin file is reported', async (t) => {
  const directory = pinDirectory(t);
  const refusing = await serve(t, (socket) => socket.end('Not allowed at this time\r\n'));
  assert.match(
    await lookUpHostKey(directory, refusing),
    /add it to PerSourcePenaltyExemptList in the node's sshd_config$/,
  );
  const key = generateHostKey(directory, 'ed25519');
  writeFileSync(join(directory, 'host-key-web.pub'), readFileSync(`${key}.pub`));
  for (const server of [refusing, await serve(t, (socket) => socket.end('SSH-2.0-odd\r\n\0\0\0\0'))])
    assert.equal(await lookUpHostKey(directory, server), hostKeyBlob(key));
  appendFileSync(join(directory, 'host-key-web.pub'), 'nonsense\n');
  assert.match(await lookUpHostKey(directory, refusing), /host-key-web\.pub:2 is not a public key$/);
});

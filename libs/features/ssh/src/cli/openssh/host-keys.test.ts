import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { startSshd } from '@xylem/testkit';
import { querySshSettings } from './program.ts';
import { hostKeyOptions } from './options.ts';

test("ssh asks for the one known host key, whatever the user's configuration prefers", async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-host-keys-'));
  const [ecdsa, config, knownHosts] = ['ecdsa', 'config', 'known_hosts'].map((name) => join(directory, name));
  execFileSync('ssh-keygen', ['-q', '-t', 'ecdsa', '-N', '', '-f', ecdsa]);
  const sshd = await startSshd({ config: [`HostKey ${ecdsa}`] });
  t.after(() => sshd.dispose().finally(() => rmSync(directory, { recursive: true })));
  const ed25519 = join(sshd.directory, 'host_key');
  writeFileSync(join(sshd.directory, 'authorized_keys'), readFileSync(`${ecdsa}.pub`));
  const [host, port] = sshd.address.split(':');
  const common = `HostKeyAlias node\nUserKnownHostsFile ${knownHosts}\nStrictHostKeyChecking yes\nUpdateHostKeys no`;
  const args = ['-F', config, '-i', ecdsa, '-p', port, host];
  const listOptions = (setting: string): string[] => {
    writeFileSync(config, `${common}\n${setting}\n`);
    return hostKeyOptions(querySshSettings(args, 'inherit')).map(([name, value]) => `-o${name}=${value}`);
  };
  for (const [setting, known] of [
    ['HostKeyAlgorithms ecdsa-sha2-nistp256,ssh-ed25519', ed25519],
    ['HostKeyAlgorithms ^ecdsa-sha2-nistp256', ed25519],
    ['HostKeyAlgorithms -ssh-ed25519*', ed25519],
    ['HostKeyAlgorithms ssh-ed25519', ecdsa],
    ['KnownHostsCommand /bin/false', ecdsa],
  ]) {
    writeFileSync(knownHosts, `node ${readFileSync(`${known}.pub`, 'utf8')}`);
    const statuses = [listOptions(setting), []].map(
      (options) => spawnSync('ssh', [...options, ...args, 'true']).status,
    );
    assert.deepEqual(statuses, [0, 255], setting);
  }
  assert.ok(listOptions('HostKeyAlgorithms +ssh-rsa').includes('-oHostKeyAlgorithms=+ssh-ed25519,ssh-rsa'));
});

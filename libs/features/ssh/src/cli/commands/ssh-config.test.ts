import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { access } from '@xylem/wire/access';
import { FakeRootProxy } from '@xylem/cli/testing/root-proxy';
import { runCommand } from '@xylem/cli/testing/run';

const directory = mkdtempSync(join(tmpdir(), 'xylem-ssh-config-'));
const proxy = await FakeRootProxy.start();
const identity = await proxy.identity(directory, { kind: 'user', user: 'ann' });
const sshConfig = (...leaves: readonly string[]) =>
  runCommand(['--root', proxy.address, '--identity-dir', identity, 'ssh-config', ...leaves]);

after(async () => {
  await proxy.close();
  rmSync(directory, { recursive: true });
});

test('without nodes, ssh-config prints nothing and explains why', async () => {
  const { status, out, err } = await sshConfig();
  assert.deepEqual([status, out], [68, '']);
  assert.match(err, /no SSH configuration was printed: you have access to no nodes; check xylem ls/);
});

test('ssh-config rejects site names that would break the file', async () => {
  for (const leaf of ['', 'a b', 'a"', 'a\nProxyCommand x']) {
    const { status, out, err } = await sshConfig(leaf);
    assert.deepEqual([status, out], [2, '']);
    assert.match(err, /invalid site name/);
  }
});

test('the output can be appended to a file without a final newline', async () => {
  proxy.nodes = access.ListNodesResponse.fromPartial({ leaves: [{ leaf: 'berlin', nodes: [{ name: 'web' }] }] });
  const { out } = await sshConfig();
  assert.match(out, /^Match .*host "\*\.berlin,/m);
  const file = join(directory, 'config');
  writeFileSync(file, `Host work\n  Port 2222${out}`);
  const settings = execFileSync('ssh', ['-G', '-T', '-F', file, 'work'], { encoding: 'utf8' });
  assert.match(settings, /^port 2222$/m);
  assert.doesNotMatch(settings, /^proxycommand/m);
});

// @test-alone: it changes PATH
import assert from 'node:assert/strict';
import { execSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { signWithNewKey } from './signing-key.ts';

test('a key that only the IdentityAgent of ssh_config holds signs a login', async (t) => {
  const cwd = mkdtempSync(join(tmpdir(), 'xylem-agent-'));
  const agent = spawn('ssh-agent', ['-D', '-a', join(cwd, 'agent socket')]);
  t.after(() => {
    agent.kill();
    rmSync(cwd, { recursive: true, force: true });
  });
  await once(agent.stdout, 'data');
  execSync('ssh-keygen -qt ed25519 -N "" -f key && SSH_AUTH_SOCK="agent socket" ssh-add -q key && rm key', { cwd });
  writeFileSync(join(cwd, 'config'), `IdentityAgent "${cwd}/agent socket"\n`);
  // ssh takes its home directory from the account, so a wrapper names the configuration.
  const ssh = execSync('command -v ssh', { encoding: 'utf8' }).trim();
  writeFileSync(join(cwd, 'ssh'), `#!/bin/sh\nexec ${ssh} -F ${cwd}/config "$@"\n`, { mode: 0o755 });
  Object.assign(process.env, { PATH: `${cwd}:${process.env['PATH']}`, SSH_AUTH_SOCK: '' });
  const login = { root: 'root', user: 'ann', key: 'key', notAfterMs: Date.now() };
  assert.match(await signWithNewKey(join(cwd, 'key.pub'), () => undefined)(login), /BEGIN SSH SIGNATURE/);
});

import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { shellCommand, sshConfigPath, sshMatchCommand, sshProxyCommand, systemdCommand } from './quoting.ts';

const AWKWARD = `O'Brien "100%" $HOME a\\b \`ü\``;
const root = mkdtempSync(join(tmpdir(), 'xylem-quoting-'));
after(() => rmSync(root, { recursive: true }));

test('a shell gets every word back unchanged', () => {
  const output = execFileSync('sh', ['-c', shellCommand(['printf', '[%s]', AWKWARD, ''])], { encoding: 'utf8' });
  assert.equal(output, `[${AWKWARD}][]`);
});

test('ssh runs commands and finds files in a directory with spaces, quotes, % and $', () => {
  const directory = join(root, AWKWARD);
  mkdirSync(directory);
  const program = join(directory, 'record');
  writeFileSync(program, '#!/bin/sh\nprintf %s "$1" > "$0.$2"\n', { mode: 0o755 });
  const config = join(root, 'config');
  const lines = [
    `Match exec "${sshMatchCommand([program, AWKWARD])} match"`,
    `  ProxyCommand ${sshProxyCommand([program, AWKWARD])} proxy`,
    `  UserKnownHostsFile ${sshConfigPath(directory, '%h')}`,
  ];
  writeFileSync(config, `${lines.join('\n')}\n`);
  const resolved = execFileSync('ssh', ['-G', '-T', '-F', config, 'web.berlin'], { encoding: 'utf8' });
  assert.ok(resolved.includes(`userknownhostsfile ${directory}/web.berlin\n`), resolved);
  spawnSync('ssh', ['-F', config, 'web.berlin']);
  assert.equal(readFileSync(`${program}.match`, 'utf8'), AWKWARD);
  assert.equal(readFileSync(`${program}.proxy`, 'utf8'), AWKWARD);
});

test('what ssh_config cannot express is an error', () => {
  assert.throws(() => sshConfigPath('/a/${b}', '%h'), /environment variable/);
  assert.throws(() => sshProxyCommand(['a\nHost *']), /line break/);
});

test('systemd expands neither specifiers nor variables', () => {
  assert.equal(systemdCommand(['/a $b/x', '--dir', '/"1%" ${c}']), String.raw`"/a $b/x" --dir "/\"1%%\" $$` + '{c}"');
});

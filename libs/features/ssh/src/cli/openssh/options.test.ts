import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { routeOptions } from './options.ts';
import { parseSshSettings } from './program.ts';

// @test-alone: it changes HOME
test('the default keys of a newer OpenSSH are still tried', (t) => {
  const home = (process.env['HOME'] = mkdtempSync(join(tmpdir(), 'xylem-home-')));
  t.after(() => rmSync(home, { recursive: true }));
  mkdirSync(join(home, '.ssh'));
  for (const name of ['id_rsa', 'id_future']) writeFileSync(join(home, '.ssh', name), '');
  const settings = parseSshSettings(
    'identityfile ~/.ssh/id_rsa\nidentityfile ~/.ssh/id_future\nidentityfile ~/.ssh/id_none\n',
  );
  const options = routeOptions(
    { config: { identityDir: home }, xylem: ['xylem'] },
    'web.berlin:22',
    undefined,
    [],
    settings,
  );
  assert.deepEqual(
    options.flatMap(([name, value]) => (name === 'IdentityFile' ? value : [])),
    ['~/.ssh/id_rsa', '~/.ssh/id_future'],
  );
});

import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { writeConfig } from '@xylem/client/host/service-directory';
import { prepareFiles, serverFiles } from './files.ts';

test('a flag changes only its own value in a linked configuration file, and a rewrite keeps a backup', async (t) => {
  const files = serverFiles(mkdtempSync(join(tmpdir(), 'xylem-server-files-')));
  t.after(() => rmSync(files.directory, { recursive: true }));
  const real = join(files.directory, 'managed.yaml');
  const text = "\uFEFFroot:   'root.example:7200'\r\nacme:\r\n    contact: old@example.com   # on call\r\n";
  writeFileSync(real, text, { mode: 0o640 });
  symlinkSync(real, files.registry);
  writeFileSync(files.proxy, "listen: '[::]:7200'\n");
  const { mode } = statSync(real);
  await prepareFiles(files, { acme: 'new@example.com' });
  assert.equal(readFileSync(real, 'utf8'), text.replace('old@', 'new@'));
  writeConfig(files.registry, 'xylem server', {});
  assert.equal(readFileSync(`${files.registry}.xylem-backup`, 'utf8'), text.replace('old@', 'new@'));
  assert.equal(statSync(files.registry).mode, mode);
});

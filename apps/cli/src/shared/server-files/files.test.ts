import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { writeConfig } from '@xylem/client/host/service-directory';
import { parse, stringify } from 'yaml';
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

test('flags add and remove the ACME settings and the redirect', async (t) => {
  const files = serverFiles(mkdtempSync(join(tmpdir(), 'xylem-server-files-')));
  t.after(() => rmSync(files.directory, { recursive: true }));
  const acme = { contact: 'me@example.com', directory: 'https://ca.example/', profile: 'tlsserver' };
  writeFileSync(files.registry, stringify({ root: 'root.example:443', acme }));
  writeFileSync(files.proxy, "listen: '[::]:443'\n");
  const steps = [
    [{ httpRedirect: true }, acme, '[::]:80'],
    [{ httpRedirect: '8080', acmeProfile: false }, { contact: acme.contact, directory: acme.directory }, '[::]:8080'],
    [{ acmeDirectory: false }, { contact: acme.contact }, '[::]:8080'],
    [{ acme: false, httpRedirect: false }, undefined, undefined],
    [{ acme: false, acmeProfile: false, httpRedirect: false }, undefined, undefined],
  ];
  for (const [flags, ...expected] of steps) {
    await prepareFiles(files, flags);
    const [registry, proxy] = [files.registry, files.proxy].map((file) => parse(readFileSync(file, 'utf8')));
    assert.deepEqual([registry.acme, proxy.http?.redirect], expected);
  }
  await assert.rejects(prepareFiles(files, { acme: false, acmeProfile: 'classic' }), /omit the other --acme options/);
  await assert.rejects(prepareFiles(files, { httpRedirect: '443' }), /already uses port 443/);
  await assert.rejects(prepareFiles(files, { httpRedirect: 'yes' }), /--http-redirect "yes" is not a TCP port/);
});

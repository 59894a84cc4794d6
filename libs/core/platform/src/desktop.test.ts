import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { Autostart, showNotification } from './desktop.ts';
import { failedProgram, fakeSystem } from './testing/fake-system.ts';

test('a notification is sent as text, and without its action if notify-send has none', async () => {
  const calls = [];
  const run = async (_, args) => (calls.push(args), failedProgram('Unknown option'));
  await showNotification({ title: '-t', text: '<a>\\074', url: 'https://root.example/' }, { platform: 'linux', run });
  assert.deepEqual(calls[1], ['--app-name=Xylem', '--', '-t', '&lt;a&gt;\\\\074']);
});

test('a Windows notification opens only web pages, and its text never becomes PowerShell', async () => {
  const system = fakeSystem('win32');
  await showNotification({ title: 'Xylem', text: "'; calc <", url: 'file:///C:/calc.exe' }, system);
  assert.doesNotMatch(system.commands[0], /calc/);
  assert.match(atob(/FromBase64String\('(.*?)'/.exec(system.commands[0])[1]), /^<toast>.*<text>'; calc &lt;<\/text>/);
});

test('a Run key is quoted, and refused if Windows would ignore it for its length', () => {
  const system = fakeSystem('win32');
  const autostart = new Autostart(undefined, system);
  autostart.enable(['C:\\Program Files\\xylem.exe', 'up']);
  assert.match(system.commands[0], /\/d "C:\\Program Files\\xylem.exe" up \/f$/);
  assert.throws(() => autostart.enable(['x'.repeat(261)]), /260 characters/);
});

test('only its owner may write a launchd agent, whatever the umask', (t) => {
  const home = mkdtempSync(join(tmpdir(), 'xylem-autostart-'));
  const umask = process.umask(0o002);
  t.after(() => process.umask(umask));
  t.after(() => rmSync(home, { recursive: true }));
  const autostart = new Autostart(home, fakeSystem('darwin'));
  autostart.enable(['xylem', 'up']);
  assert.equal(statSync(autostart.location).mode & 0o777, 0o644);
});

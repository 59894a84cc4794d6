import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { flushDnsCache, routeDnsSuffixes, setLoopbackAlias } from './split-dns.ts';
import { failedProgram, fakeSystem } from './testing/fake-system.ts';

const SERVER = '127.89.0.53';

test("on macOS, writes and removes resolver files, and keeps another program's", async (t) => {
  const [directory, system] = [mkdtempSync(join(tmpdir(), 'xylem-resolver-')), fakeSystem('darwin')];
  t.after(() => rmSync(directory, { recursive: true }));
  writeFileSync(join(directory, 'xylem-vpn.internal'), 'nameserver 10.0.0.1\n');
  await routeDnsSuffixes(['xylem.internal'], SERVER, system, directory);
  assert.match(readFileSync(join(directory, 'xylem.internal'), 'utf8'), /^nameserver 127\.89\.0\.53$/m);
  await assert.rejects(routeDnsSuffixes(['xylem-vpn.internal'], SERVER, system, directory), /another program/);
  await routeDnsSuffixes([], SERVER, system, directory);
  assert.deepEqual(readdirSync(directory), ['xylem-vpn.internal']);
  await setLoopbackAlias(SERVER, true, system);
  assert.deepEqual(system.commands, [`ifconfig lo0 alias ${SERVER} netmask 255.255.255.255`]);
});

test('on Windows, replaces only its own NRPT rules, and passes only DNS names to PowerShell', async () => {
  const system = fakeSystem('win32');
  await routeDnsSuffixes(['xylem.internal'], SERVER, system);
  assert.match(system.commands[0], /Comment -eq 'Managed by xylem names'.*Remove-.*-Namespace '\.xylem\.internal'/);
  await assert.rejects(routeDnsSuffixes(["a'; b"], SERVER, system), /not a DNS name/);
  const denying = fakeSystem('win32', () => failedProgram('Access denied'));
  await assert.rejects(routeDnsSuffixes([], SERVER, denying), /powershell failed: Access denied/);
});

test('flushes the DNS cache of macOS and Windows', async () => {
  const systems = [fakeSystem('darwin'), fakeSystem('win32'), fakeSystem('linux')];
  for (const system of systems) await flushDnsCache(system);
  assert.deepEqual(
    systems.map(({ commands }) => commands),
    [['dscacheutil -flushcache', 'killall -HUP mDNSResponder'], ['ipconfig /flushdns'], []],
  );
});

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { isSystemAdministrator } from './accounts.ts';
import { readSystemMachineId } from './machine.ts';
import { failedProgram, fakeSystem } from './testing/fake-system.ts';

test('only an elevated terminal counts as an administrator on Windows', () => {
  const groups = (label: string): string => `BUILTIN\\Administrators Alias S-1-5-32-544\r\nLabel ${label}\r\n`;
  assert.equal(isSystemAdministrator(fakeSystem('win32', () => groups('S-1-16-12288'))), true);
  assert.equal(isSystemAdministrator(fakeSystem('win32', () => groups('S-1-16-8192'))), false);
  assert.equal(isSystemAdministrator(fakeSystem('win32', () => failedProgram('no'))), false);
});

test('reads the machine ID on macOS and Windows', () => {
  const id = '38f0a918-c5ba-4ad2-ac5b-e2b9b81afbbf';
  assert.equal(readSystemMachineId(fakeSystem('win32', () => `\r\n    MachineGuid    REG_SZ    ${id}\r\n`)), id);
  assert.equal(readSystemMachineId(fakeSystem('darwin', () => `      "IOPlatformUUID" = "${id}"\n`)), id);
});

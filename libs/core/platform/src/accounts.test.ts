import assert from 'node:assert/strict';
import { test } from 'node:test';
import { findOtherSignedInAccount, isSystemAdministrator } from './accounts.ts';
import { readSystemMachineId } from './machine.ts';
import { FAKE_USER_SID, failedProgram, fakeSystem } from './testing/fake-system.ts';

test('only an elevated terminal counts as an administrator on Windows', () => {
  const groups = (label: string): string => `BUILTIN\\Administrators Alias S-1-5-32-544\r\nLabel ${label}\r\n`;
  assert.equal(isSystemAdministrator(fakeSystem('win32', () => groups('S-1-16-12288'))), true);
  assert.equal(isSystemAdministrator(fakeSystem('win32', () => groups('S-1-16-8192'))), false);
  assert.equal(isSystemAdministrator(fakeSystem('win32', () => failedProgram('no'))), false);
});

test('finds another signed-in account on Windows', () => {
  const find = (...more: string[]): string | undefined => {
    const hives = ['.DEFAULT', 'S-1-5-19', FAKE_USER_SID, `${FAKE_USER_SID}_Classes`, ...more];
    return findOtherSignedInAccount(fakeSystem('win32', () => hives.map((hive) => `HKEY_USERS\\${hive}\r\n`).join('')));
  };
  assert.equal(find(), undefined);
  assert.equal(find('S-1-12-1-4-5-6-7'), 'another account (S-1-12-1-4-5-6-7) is in use on this machine');
});

test('finds another regular account on macOS', () => {
  const find = (uids: string): string | undefined =>
    findOtherSignedInAccount(
      fakeSystem('darwin', () => uids),
      501,
    );
  assert.equal(find('    0\n  205\n  501\n   -2\n4294967294\n'), undefined);
  assert.equal(find('  501\n  502\n'), 'another account (uid 502) is in use on this machine');
});

test('treats the machine as shared if its accounts cannot be listed', () => {
  for (const platform of ['win32', 'darwin'] as const)
    assert.match(
      findOtherSignedInAccount(fakeSystem(platform, () => failedProgram('denied'))) ?? '',
      /cannot be listed/,
    );
});

test('reads the machine ID on macOS and Windows', () => {
  const id = '38f0a918-c5ba-4ad2-ac5b-e2b9b81afbbf';
  assert.equal(readSystemMachineId(fakeSystem('win32', () => `\r\n    MachineGuid    REG_SZ    ${id}\r\n`)), id);
  assert.equal(readSystemMachineId(fakeSystem('darwin', () => `      "IOPlatformUUID" = "${id}"\n`)), id);
});

import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { FAKE_USER_SID, failedProgram, fakeSystem } from './testing/fake-system.ts';
import { listOtherTrustees, restrictAcl } from './windows-acl.ts';

const PROFILE = `D:AI(A;OICIID;FA;;;SY)(A;OICIID;FA;;;BA)(A;OICIID;FA;;;${FAKE_USER_SID})`;
const DRIVE_ROOT = 'D:AI(A;OICIID;FA;;;BA)(A;OICIID;FA;;;SY)(A;OICIID;0x1200a9;;;BU)(A;ID;0x1301bf;;;AU)';
const SERVICE = 'D:PAI(A;OICI;FA;;;LS)(A;OICI;FA;;;SY)(A;OICI;FA;;;BA)';

/** Simulates a file whose ACL is `before`, and `after` once rights have been granted. */
function withAcl(before: string, after = before): ReturnType<typeof fakeSystem> {
  let acl = before;
  return fakeSystem('win32', (_, [, action, file = '']) => {
    if (action === '/save') writeFileSync(file, `key.pem\r\n${acl}\r\n`, 'utf16le');
    if (action === '/inheritance:r') acl = after;
    return '';
  });
}

function changes({ commands }: ReturnType<typeof fakeSystem>): readonly string[] {
  return commands.filter((command) => command.startsWith('icacls') && !command.includes('/save'));
}

test('lists every trustee other than the user, administrators and SYSTEM', () => {
  const cases: readonly (readonly [string, readonly string[]])[] = [
    [PROFILE, []],
    [`${PROFILE}(D;;FA;;;WD)(A;OICIIO;GA;;;CO)(A;;FR;;;S-1-15-3-1024-1)`, []],
    [DRIVE_ROOT, ['Users', 'Authenticated Users']],
    [`${PROFILE}(A;;FR;;;${FAKE_USER_SID}1)`, [`${FAKE_USER_SID}1`]],
    [`${PROFILE}(XA;;FR;;;WD;(Member_of {SID(BU)}))`, ['Everyone']],
    [SERVICE, ['S-1-5-19']],
    ['D:NO_ACCESS_CONTROL', ['Everyone']],
    ['', ['Everyone']],
  ];
  for (const [acl, expected] of cases) assert.deepEqual(listOtherTrustees('C:\\key.pem', withAcl(acl)), expected, acl);
});

test('removes the access of other users, and leaves a private file alone', () => {
  const open = withAcl(DRIVE_ROOT, PROFILE);
  restrictAcl('C:\\keys', 'directory', open);
  assert.deepEqual(changes(open), [
    'icacls C:\\keys /reset /q',
    `icacls C:\\keys /inheritance:r /grant:r *${FAKE_USER_SID}:(OI)(CI)F *S-1-5-18:(OI)(CI)F *S-1-5-32-544:(OI)(CI)F /q`,
  ]);
  const closed = withAcl(PROFILE);
  restrictAcl('C:\\keys', 'directory', closed);
  assert.deepEqual(changes(closed), []);
});

test("gives the files of a boot task to LOCAL SERVICE instead of the administrator's account", () => {
  const system = withAcl(DRIVE_ROOT, SERVICE);
  restrictAcl('c:\\program files\\xylem\\state\\leaf-agent\\key.pem', 'file', system);
  assert.match(changes(system)[1] ?? '', /\/grant:r \*S-1-5-19:F \*S-1-5-18:F \*S-1-5-32-544:F \/q$/);
});

test('fails if the ACL cannot be read or does not change', () => {
  const denied = fakeSystem('win32', () => failedProgram('C:\\keys: Access is denied.\r\nmore'));
  assert.throws(() => listOtherTrustees('C:\\keys', denied), { message: 'icacls failed: C:\\keys: Access is denied.' });
  assert.throws(() => restrictAcl('E:\\keys', 'directory', withAcl('')), /Everyone can still access it; use .* NTFS/);
});

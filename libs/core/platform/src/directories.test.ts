import assert from 'node:assert/strict';
import { test } from 'node:test';
import { systemStateDirectory, userConfigDirectory, userStateDirectory } from './directories.ts';
import { fakeSystem } from './testing/fake-system.ts';

const windows = fakeSystem('win32', undefined, { LOCALAPPDATA: 'D:\\Local', ProgramFiles: 'D:\\Programme' });
const macos = fakeSystem('darwin');

test('each system has its own default directories', () => {
  const found = [windows, macos, fakeSystem('linux')].map((system) => [
    userConfigDirectory(system, () => false),
    userStateDirectory(system),
    systemStateDirectory(system, () => false),
  ]);
  assert.deepEqual(found, [
    ['D:\\Local\\xylem', 'D:\\Local\\xylem\\state', 'D:\\Programme\\Xylem\\state'],
    ['/Users/ann/.config/xylem', '/Users/ann/.local/state/xylem', '/Library/Application Support/xylem'],
    ['/Users/ann/.config/xylem', '/Users/ann/.local/state/xylem', '/var/lib/xylem'],
  ]);
});

test('the directories of earlier releases stay in use if they exist', () => {
  assert.equal(
    userConfigDirectory(windows, () => true),
    'C:\\Users\\Ann Lee\\.config\\xylem',
  );
  assert.equal(
    systemStateDirectory(macos, () => true),
    '/var/lib/xylem',
  );
});

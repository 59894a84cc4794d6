import assert from 'node:assert/strict';
import { test } from 'node:test';
import { browserCommand, forwardSignal, windowsCommandLine } from './processes.ts';
import { fakeSystem } from './testing/fake-system.ts';

test('opens only web pages, and without a shell', () => {
  const url = 'https://id.example/?a=1&b=%22';
  const windows = ['C:\\Windows\\System32\\rundll32.exe', 'url.dll,FileProtocolHandler', url];
  assert.deepEqual(browserCommand('https://id.example/?a=1&b="', fakeSystem('win32')), windows);
  assert.deepEqual(browserCommand(url, fakeSystem('darwin')), ['open', url]);
  assert.deepEqual(browserCommand(url, fakeSystem('linux')), ['xdg-open', url]);
  for (const other of ['file:///C:/x.exe', 'C:\\x.exe', '-a Terminal'])
    assert.equal(browserCommand(other, fakeSystem('win32')), undefined);
});

test('quotes Windows arguments by the rules of CommandLineToArgvW', () => {
  const words = ['C:\\a', 'C:\\a b\\', 'say \\"hi"', '', 'a&b'];
  assert.equal(windowsCommandLine(words), String.raw`C:\a "C:\a b\\" "say \\\"hi\"" "" "a&b"`);
});

test('terminates a child on Windows instead of sending a signal that Windows lacks', () => {
  const sent: string[] = [];
  for (const platform of ['win32', 'darwin'] as const)
    forwardSignal({ kill: (signal) => sent.push(signal) }, 'SIGHUP', fakeSystem(platform));
  assert.deepEqual(sent, ['SIGTERM', 'SIGHUP']);
});

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { findOpenSshProgram, sshFileName, windowsMatchCommand, windowsSshCommand } from './openssh.ts';
import { fakeSystem } from './testing/fake-system.ts';

test('file names have no colon on Windows, and stay as existing configurations expect elsewhere', () => {
  assert.equal(sshFileName('%h:%p', fakeSystem('win32')), '%h_%p');
  assert.equal(sshFileName('%h:%p', fakeSystem('darwin')), '%h:%p');
});

test("finds OpenSSH for Windows, but neither Git's ssh nor one in the working directory", () => {
  const system = fakeSystem('win32', undefined, { PATH: '.;C:\\Git\\usr\\bin;C:\\OpenSSH' });
  const find = (...files: string[]): string | undefined => {
    const all = ['ssh.exe', 'C:\\Git\\usr\\bin\\ssh.exe', 'C:\\Git\\usr\\bin\\msys-2.0.dll', ...files];
    return findOpenSshProgram('ssh', system, (path) => all.includes(path));
  };
  const builtIn = 'C:\\Windows\\System32\\OpenSSH\\ssh.exe';
  assert.equal(find(), undefined);
  assert.equal(find(builtIn), builtIn);
  assert.equal(find(builtIn, 'C:\\OpenSSH\\ssh.exe'), 'C:\\OpenSSH\\ssh.exe');
});

test('a ProxyCommand always quotes its program', () => {
  const command = windowsSshCommand(['C:\\xylem.exe', '--identity-dir=C:\\my keys', 'connect']);
  assert.equal(command, String.raw`"C:\xylem.exe" "--identity-dir=C:\my keys" connect`);
});

test('a Match command passes paths with spaces and metacharacters without quotes', () => {
  assert.equal(
    windowsMatchCommand(['C:\\Program Files (x86)\\xylem.exe', '--root=r:7200', '--identity-dir=D:\\R&D keys']),
    String.raw`cd /d C:\Program Files ^(x86^)&& set XYLEM_IDENTITY_DIR=D:\R^&D keys&& .\xylem.exe --root=r:7200`,
  );
  assert.equal(
    windowsMatchCommand(['C:\\Program Files\\nodejs\\node.exe', 'C:\\Users\\Ann Lee\\npm\\xylem.js']),
    String.raw`cd /d C:\Users\Ann Lee\npm&& set PATH=C:\Program Files\nodejs&& node.exe xylem.js`,
  );
  for (const program of ['C:\\100%\\xylem.exe', '\\\\server\\share\\xylem.exe', 'C:\\xylem (1).exe'])
    assert.throws(() => windowsMatchCommand([program]), /cmd\.exe cannot be given/);
});

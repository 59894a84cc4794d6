import assert from 'node:assert/strict';
import { test } from 'node:test';
import { listListeningPorts, parseNamedPipe } from './local-sockets.ts';
import { fakeSystem } from './testing/fake-system.ts';

test('lists the listening ports on Linux', () => {
  const header = '  sl  local_address rem_address   st\n';
  const row = (port: string, state: string): string =>
    `   0: 00000000:${port} 00000000:0000 ${state} 00000000:00000000\n`;
  const read = (path: string): string =>
    header + (path.endsWith('6') ? row('0016', '0A') : row('1538', '0A') + row('0016', '0A') + row('0009', '01'));
  assert.deepEqual(listListeningPorts(fakeSystem('linux'), read), [22, 5432]);
});

test('lists the listening ports on macOS', () => {
  const netstat = `Proto Recv-Q Send-Q  Local Address          Foreign Address        (state)
tcp4       0      0  127.0.0.1.5432         *.*                    LISTEN
tcp46      0      0  *.22                   *.*                    LISTEN
tcp4       0      0  10.0.0.2.50000         10.0.0.3.443           ESTABLISHED
`;
  assert.deepEqual(listListeningPorts(fakeSystem('darwin', () => netstat)), [22, 5432]);
});

test('lists the listening ports on Windows in any language', () => {
  const netstat = `  Proto  Lokale Adresse         Remoteadresse          Status           PID\r
  TCP    0.0.0.0:3389           0.0.0.0:0              ABHÖREN          1044\r
  TCP    10.0.0.2:50000         10.0.0.3:80            HERGESTELLT      900\r
  TCP    [::]:445               [::]:0                 ABHÖREN          4\r
  UDP    0.0.0.0:53             *:*                                     8\r
`;
  assert.deepEqual(listListeningPorts(fakeSystem('win32', () => netstat)), [445, 3389]);
});

test('parses the usual spellings of a local named pipe, and nothing else', () => {
  for (const text of ['\\\\.\\pipe\\docker', '//./pipe/docker', 'npipe:////./pipe/docker', 'npipe://./pipe/docker'])
    assert.equal(parseNamedPipe(text), '\\\\.\\pipe\\docker', text);
  for (const text of ['\\\\server\\pipe\\docker', '//./pipe/', '//./pipe/..', '//./pipe/../C:/x', '/tmp/docker.sock'])
    assert.equal(parseNamedPipe(text), undefined, text);
});

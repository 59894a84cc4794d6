import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connectTimeoutError, serverClosedError, toConnectError } from './connect-error.ts';

for (const [cause, reason, detail] of [
  [new Error('connect ECONNREFUSED 127.0.0.1:1'), 'refused', 'connection refused; is the server running there?'],
  [new Error('cannot resolve a (ENOTFOUND)'), 'unknown-host', 'the host name is unknown'],
  [
    new Error('cannot resolve a (ECONNREFUSED)'),
    'dns-unavailable',
    'the host name cannot be resolved now; is DNS reachable?',
  ],
  [new Error('read ECONNRESET'), 'server-closed', 'the server closed the connection'],
  [serverClosedError(), 'server-closed', 'the server closed the connection'],
  [new Error('wrong version number'), 'not-tls', 'the server did not answer with TLS; is the port right?'],
  [new Error('self-signed certificate'), 'untrusted-ca', "the server's certificate is not signed by a trusted CA"],
  [new Error('invalid CA certificate'), 'bad-certificate', 'invalid CA certificate'],
  [new Error('something else'), 'other', 'something else'],
] as const) {
  test(`the failure "${cause.message}" has the reason ${reason}`, () => {
    const error = toConnectError('tls', 'root.example:7200', cause);
    assert.deepEqual([error.reason, error.detail], [reason, detail]);
    assert.equal(error.hint !== undefined, detail.endsWith('?'));
  });
}

test('the alert of a restored copy names the hold and the way to end it', () => {
  const alert = new Error('error:0A000419:SSL routines:ssl3_read_bytes:tlsv1 alert access denied:rec_layer_s3.c:916');
  const { problem, hint } = toConnectError('tls', 'root.example:7200', alert);
  assert.equal(problem, 'the TLS handshake was denied');
  assert.match(hint ?? '', /restored copy on hold.*stop the original and restart the copy$/);
});

test('a certificate outside its validity is blamed on the server first', () => {
  const explain = (text: string): readonly string[] => {
    const { reason, detail } = toConnectError('tls', 'root.example:7200', new Error(text));
    return [reason, detail];
  };
  assert.deepEqual(explain('certificate has expired'), [
    'bad-certificate',
    "the server's certificate has expired; the server has not renewed it or its CA has expired, unless this machine's clock is ahead",
  ]);
  assert.deepEqual(explain('certificate is not yet valid'), [
    'bad-certificate',
    "the server's certificate is not valid yet; the server's clock is ahead, or this machine's is behind",
  ]);
});

test('only macOS suggests its Local Network permission, and only for an unreachable host', (t) => {
  const { platform } = process;
  t.after(() => Object.defineProperty(process, 'platform', { value: platform }));
  const explain = (value: string, code: string): string => {
    Object.defineProperty(process, 'platform', { value });
    const error = toConnectError('tcp', '192.168.1.5:7200', new Error(`connect ${code} 192.168.1.5:7200`));
    assert.equal(error.reason, 'no-route');
    return error.detail;
  };
  assert.match(explain('darwin', 'EHOSTUNREACH'), /^no route to the host; .*Privacy & Security > Local Network\?$/);
  assert.equal(explain('darwin', 'ENETUNREACH'), 'no route to the host');
  assert.equal(explain('linux', 'EHOSTUNREACH'), 'no route to the host');
});

test('a TCP timeout and a handshake timeout have different messages', () => {
  assert.match(
    connectTimeoutError('root.example:7200', 'tcp').message,
    /: no answer; is the port open in the server firewall\?/,
  );
  assert.match(
    connectTimeoutError('root.example:7200', 'tls').message,
    /: the server accepted the connection but did not respond; is the server process stopped/,
  );
});

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sshString } from '@xylem/pki';
import { describeActivity } from '@xylem/recordings';
import { encodeSshMessage } from './messages.ts';
import { SftpObserver } from './sftp-observer.ts';

const packet = (type, ...fields) => sshString(encodeSshMessage(type, ...fields));
const open = (id, path, flags) => packet(3, id, path, flags, 0);
const write = (id, handle, bytes) => packet(6, id, handle, 0, 0, 'x'.repeat(bytes));
const status = (id, code = 0) => packet(101, id, code, '', '');

function observe(requests: Buffer[], replies: Buffer[], pieceBytes = 1_000_000): string[] {
  const seen: string[] = [];
  const observer = new SftpObserver((operation) => seen.push(describeActivity(operation).trim()));
  const feed = (data: Buffer, take) => {
    for (let at = 0; at < data.length; at += pieceBytes) take(data.subarray(at, at + pieceBytes));
  };
  feed(Buffer.concat(requests), (piece) => observer.fromClient(piece));
  feed(Buffer.concat(replies), (piece) => observer.fromServer(piece));
  observer.end();
  return seen;
}

test('transfers are reported with path and size, however the stream is cut', () => {
  const requests = [packet(1, 3), open(1, '/up', 0x1a), write(2, 'h', 40_000), write(3, 'h', 5), packet(4, 4, 'h')];
  requests.push(open(5, '/down', 1), packet(5, 6, 'h', 0, 0, 32_768), packet(4, 7, 'h'));
  const replies = [packet(2, 3), packet(102, 1, 'h'), status(2), status(3), status(4)];
  replies.push(packet(102, 5, 'h'), packet(103, 6, 'y'.repeat(20_000)), status(7));
  for (const pieceBytes of [1, 7, 301, 32_768])
    assert.deepEqual(observe(requests, replies, pieceBytes), [
      '[upload /up, 40005 bytes]',
      '[download /down, 20000 bytes]',
    ]);
});

test('failed and unanswered requests are reported as such', () => {
  const requests = [
    open(1, '/etc/shadow', 1),
    packet(200, 2, 'posix-rename@openssh.com', '/a', '/b'),
    packet(13, 3, '/c'),
  ];
  assert.deepEqual(observe(requests, [status(1, 3), status(2)]), [
    '[download /etc/shadow, failed]',
    '[rename /a to /b]',
    '[remove /c, unknown]',
  ]);
});

test('a stream that could hide an operation is refused', () => {
  assert.throws(() => observe([packet(17, 1, '/'), packet(13, 1, '/c')], []), /repeats the ID/);
  assert.throws(() => observe([packet(13, 1, '/c\0/other')], []), /NUL byte/);
  assert.throws(() => observe([packet(13, 1, '/'.repeat(20_000))], []), /truncated/);
  assert.throws(() => observe([Buffer.alloc(8)], []), /empty/);
});

test('a request to open a file beyond the limit becomes one that fails, however the stream is cut', () => {
  for (const pieceBytes of [1, 7, 32_768]) {
    const [seen, refusals] = [[], []];
    const observer = new SftpObserver(
      (operation) => seen.push(describeActivity(operation).trim()),
      (detail) => refusals.push(detail),
    );
    const send = (data: Buffer): Buffer => {
      for (let at = 0; at < data.length; at += pieceBytes) observer.fromClient(data.subarray(at, at + pieceBytes));
      return data;
    };
    // Each of these takes 8 KiB.
    for (let id = 0; id < 2_048; id += 1) {
      observer.fromClient(open(id, '/'.repeat(8_056), 1));
      observer.fromServer(packet(102, id, String(1_000 + id)));
    }
    assert.deepEqual(refusals, []);
    const sent = send(Buffer.concat([open(1, '/new', 0x1a), packet(4, 2, '1000')]));
    assert.deepEqual(sent, Buffer.concat([packet(8, 1, Buffer.alloc(16)), packet(4, 2, '1000')]));
    observer.fromServer(Buffer.concat([status(1, 4), status(2)]));
    assert.deepEqual([seen[0], refusals.length], ['[upload /new, failed]', 1]);
    assert.deepEqual(send(open(3, '/new', 0x1a)), open(3, '/new', 0x1a));
  }
});

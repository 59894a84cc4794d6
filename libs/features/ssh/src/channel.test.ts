import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RelayedChannel } from './channel.ts';
import { encodeSshMessage, SshMessage, SshMessageReader } from './messages.ts';
import type { SshField } from './messages.ts';

const WINDOW_BYTES = 65_536;

function createPeer() {
  const received: Buffer[] = [];
  return {
    received,
    send: (type: number, ...fields: readonly SshField[]) => received.push(encodeSshMessage(type, ...fields)),
    sendPayload: (payload: Buffer) => received.push(payload),
  };
}

test("notices never make the node overrun the client's window, and use none of it for good", () => {
  const [client, node] = [createPeer(), createPeer()];
  const open = { type: 'session', sender: 7, window: WINDOW_BYTES, packetBytes: 32_768, rest: Buffer.alloc(0) };
  const channel = new RelayedChannel({
    id: 1,
    open,
    opener: client,
    acceptor: node,
    showsNotices: true,
    onClosed() {},
  });
  const opened = new SshMessageReader(node.received[0]);
  const [, , nodeWindow] = [opened.name(), opened.uint32(), opened.uint32()];
  channel.receive(node, encodeSshMessage(SshMessage.CHANNEL_OPEN_CONFIRMATION, 1, 9, WINDOW_BYTES, 32_768));
  const listNotices = (): Buffer[] =>
    client.received
      .filter(([type]) => type === SshMessage.CHANNEL_EXTENDED_DATA)
      .map((payload) => payload.subarray(13));

  for (let count = 0; count < 100; count += 1) channel.notify('your access ends soon');
  const [shown, usedBytes] = [listNotices().length, Buffer.concat(listNotices()).length];
  assert.equal(String(listNotices()[0]), '\r\nxylem: your access ends soon\r\n');
  assert.ok(nodeWindow + usedBytes <= WINDOW_BYTES);

  channel.receive(client, encodeSshMessage(SshMessage.CHANNEL_WINDOW_ADJUST, 1, usedBytes + 100));
  assert.deepEqual(node.received.at(-1), encodeSshMessage(SshMessage.CHANNEL_WINDOW_ADJUST, 9, 100));
  channel.notify('your access was extended');
  assert.equal(listNotices().length, shown + 1);
});

function openSession(packetBytes: number) {
  const [client, node] = [createPeer(), createPeer()];
  const open = { type: 'session', sender: 7, window: WINDOW_BYTES, packetBytes, rest: Buffer.alloc(0) };
  const channel = new RelayedChannel({ id: 1, open, opener: client, acceptor: node, onClosed() {} });
  channel.receive(node, encodeSshMessage(SshMessage.CHANNEL_OPEN_CONFIRMATION, 1, 9, WINDOW_BYTES, packetBytes));
  return { client, node, channel };
}

test('an exit status reaches a client that has already closed the channel', () => {
  const { client, node, channel } = openSession(32_768);
  channel.receive(client, encodeSshMessage(SshMessage.CHANNEL_CLOSE, 1));
  channel.receive(node, encodeSshMessage(SshMessage.CHANNEL_REQUEST, 1, 'exit-status', false, 3));
  channel.receive(node, encodeSshMessage(SshMessage.CHANNEL_CLOSE, 1));
  assert.deepEqual(client.received.slice(1), [
    encodeSshMessage(SshMessage.CHANNEL_REQUEST, 7, 'exit-status', false, 3),
    encodeSshMessage(SshMessage.CHANNEL_CLOSE, 7),
  ]);
});

test('a peer is not invited to send packets beyond the 35,000 bytes that ssh2 reads', () => {
  const confirmed = new SshMessageReader(openSession(65_536).client.received[0]);
  const [, , , packetBytes] = [confirmed.uint32(), confirmed.uint32(), confirmed.uint32(), confirmed.uint32()];
  assert.equal(packetBytes, 32_768);
});

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { sshString } from '@xylem/pki';
import { encodeSshMessage, SshMessage, SshMessageReader } from './messages.ts';
import { SshRelay } from './relay.ts';

const WINDOW_BYTES = 2_097_152;
const MAX_PENDING = 16_384;
const FIRST_ID = 2 ** 30;

const packet = (type, ...fields) => sshString(encodeSshMessage(type, ...fields));
const stat = (id) => packet(17, id, '/');
const status = (id) => packet(101, id, 0, '', '');
const many = (count, make, first = 0) => Buffer.concat(Array.from({ length: count }, (_, id) => make(first + id)));

function createPeer() {
  const peer = {
    received: [] as Buffer[],
    problems: [] as string[],
    holds: 0,
    stream: { once: () => peer.stream, on: () => peer.stream },
    throttle() {},
    send: (type, ...fields) => peer.received.push(encodeSshMessage(type, ...fields)),
    sendPayload: (payload) => peer.received.push(payload),
    report: (detail) => peer.problems.push(detail),
    holdUntil(work) {
      peer.holds += 1;
      void work.then(() => (peer.holds -= 1));
    },
    says: (type, ...fields) => peer.onMessage(encodeSshMessage(type, ...fields)),
    writes(channel, data) {
      for (let at = 0; at < data.length; at += 32_768)
        peer.says(SshMessage.CHANNEL_DATA, FIRST_ID + channel, sshString(data.subarray(at, at + 32_768)));
    },
    messages: (type, channel) => peer.received.filter((each) => each[0] === type && each.readUInt32BE(1) === channel),
    data: (channel) => Buffer.concat(peer.messages(SshMessage.CHANNEL_DATA, channel).map((each) => each.subarray(9))),
  };
  return peer;
}

/** Relays a recorded connection with two SFTP sessions, whose numbers are 0 and 1 at both peers. */
async function connect({ nodeWindow = WINDOW_BYTES, record } = {}) {
  const [client, node, notes, ends] = [createPeer(), createPeer(), [], []];
  const recording = { failed: new Promise(() => {}), drained: async () => {}, note: (each) => notes.push(each) };
  const forwards = { channelDenial() {}, openChannelDenial() {}, authorize() {}, mustClose: () => false };
  const login = { transport: node, isRecorded: true, forwards, record: record ?? (async () => recording) };
  new SshRelay({ client, node: login, dial() {}, end: (cause) => ends.push(cause) }).start();
  for (const id of [0, 1]) {
    client.says(SshMessage.CHANNEL_OPEN, 'session', id, WINDOW_BYTES, 32_768);
    node.says(SshMessage.CHANNEL_OPEN_CONFIRMATION, FIRST_ID + id, id, nodeWindow, 32_768);
    if (record === undefined) client.says(SshMessage.CHANNEL_REQUEST, FIRST_ID + id, 'subsystem', false, 'sftp');
    await nextTurn();
  }
  return { client, node, notes, ends };
}

test('SFTP requests beyond the limit wait for replies, in order, while windows and other sessions go on', async () => {
  const { client, node } = await connect();
  const requests = many(3 * MAX_PENDING, stat);
  const countForwarded = () => Math.floor(node.data(0).length / stat(0).length);
  client.writes(0, requests);
  client.says(SshMessage.CHANNEL_EOF, FIRST_ID);
  assert.ok(countForwarded() >= MAX_PENDING && countForwarded() < 1.2 * MAX_PENDING);

  client.says(SshMessage.CHANNEL_WINDOW_ADJUST, FIRST_ID, 100);
  client.writes(1, stat(0));
  assert.equal(node.messages(SshMessage.CHANNEL_WINDOW_ADJUST, 0).length, 1);
  assert.deepEqual([node.data(1), node.messages(SshMessage.CHANNEL_EOF, 0), client.holds], [stat(0), [], 0]);

  for (let answered = 0, count; (count = countForwarded() - answered) > 0; answered += count)
    node.writes(0, many(count, status, answered));
  assert.ok(node.data(0).equals(requests));
  assert.deepEqual(node.received.at(-1), encodeSshMessage(SshMessage.CHANNEL_EOF, 0));
  assert.equal(node.messages(SshMessage.CHANNEL_EOF, 0).length, 1);
  assert.deepEqual(client.problems, []);
});

const FAULTS = {
  'repeats the ID': (client) => client.writes(0, Buffer.concat([stat(1), stat(1)])),
  'NUL byte': (client) => client.writes(0, packet(13, 1, '/a\0b')),
  'extended stream': (client) => client.says(SshMessage.CHANNEL_EXTENDED_DATA, FIRST_ID, 1, 'x'),
  'bytes of requests wait': (client) => {
    client.writes(0, many(MAX_PENDING, stat));
    client.writes(0, Buffer.alloc(9 * 1_048_576));
  },
  'requests are unanswered': (client) => {
    for (let count = 0; count <= 1_024; count += 1)
      client.says(SshMessage.CHANNEL_REQUEST, FIRST_ID, 'env', true, 'A', 'b');
  },
};
for (const [cause, commit] of Object.entries(FAULTS))
  test(`only the offending session is closed, and the user and the log are told: ${cause}`, async () => {
    const { client, node, ends } = await connect({ nodeWindow: 2 ** 30 });
    commit(client);
    assert.match(client.messages(SshMessage.CHANNEL_EXTENDED_DATA, 0).join(''), new RegExp(cause));
    assert.match(client.problems.join(), new RegExp(`^closed a channel of type session: .*${cause}`));
    assert.equal(node.messages(SshMessage.CHANNEL_CLOSE, 0).length, 1);
    client.writes(1, stat(0));
    assert.deepEqual([node.data(1), ends], [stat(0), []]);
  });

test('a channel with a tiny packet size or a NUL byte in its address is refused alone', async () => {
  const { client } = await connect();
  client.says(SshMessage.CHANNEL_OPEN, 'session', 2, WINDOW_BYTES, 0);
  client.says(SshMessage.CHANNEL_OPEN, 'direct-tcpip', 3, WINDOW_BYTES, 32_768, 'a\0b', 80, '', 0);
  for (const id of [2, 3]) assert.equal(client.messages(SshMessage.CHANNEL_OPEN_FAILURE, id).length, 1);
  assert.match(client.problems.join(), /too small.*NUL byte/);
});

test('a forward that cannot be recorded is closed once it opens, and the sessions stay', async () => {
  const { client, node, ends } = await connect({ record: () => Promise.reject(new Error('the quota is used up')) });
  client.says(SshMessage.CHANNEL_OPEN, 'direct-tcpip', 2, WINDOW_BYTES, 32_768, 'localhost', 80, '', 0);
  await nextTurn();
  node.says(SshMessage.CHANNEL_OPEN_CONFIRMATION, FIRST_ID + 2, 2, WINDOW_BYTES, 32_768);
  const closed = node.received.filter(([type]) => type === SshMessage.CHANNEL_CLOSE);
  assert.deepEqual(
    closed.map((each) => new SshMessageReader(each).uint32()),
    [2],
  );
  assert.deepEqual([client.problems, ends], [['refused a forward: the quota is used up'], []]);
});

test('a path that is not UTF-8 reaches the recording with its bytes', async () => {
  const { client, node, notes } = await connect();
  client.writes(0, packet(13, 1, sshString(Buffer.from('/caf\xe9', 'latin1'))));
  node.writes(0, status(1));
  assert.equal(notes.at(-1).path, '/caf\udce9');
});

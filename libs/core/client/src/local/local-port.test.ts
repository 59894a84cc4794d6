import assert from 'node:assert/strict';
import { execFile, execFileSync } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { connect, createServer } from 'node:net';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { withoutAddress } from '@xylem/testkit/skips';
import { listenForDatagrams, listenOnLoopback } from './local-port.ts';
import { LocalUsers, readLocalUsers } from './local-users.ts';

const skip = await withoutAddress('::1');

/** Sends 200 lines from a shell that exits before the listener accepts the first one. */
async function writeAndLeave(protocol: 'tcp' | 'udp', users: LocalUsers): Promise<{ served: number; notes: string[] }> {
  const result = { served: 0, notes: [] as string[] };
  const note = (line: string): void => void result.notes.push(line);
  const end =
    protocol === 'udp'
      ? await listenForDatagrams(0, users, () => (result.served += 1), note)
      : await listenOnLoopback(0, users, (socket) => (result.served += socket.destroy().destroyed ? 1 : 0), note);
  // Each socket stays open until the end, so that no two share a source port.
  const script = `for i in {1..200}; do exec {fd}>/dev/${protocol}/127.0.0.1/${end.port}; echo x >&$fd; done`;
  execFileSync('bash', ['-c', script]);
  await end.drain();
  end.close();
  return result;
}

for (const protocol of ['tcp', 'udp'] as const) {
  test(`${protocol}: programs that write and exit are served with any`, async () => {
    assert.deepEqual(await writeAndLeave(protocol, new LocalUsers('any')), { served: 200, notes: [] });
  });

  test(`${protocol}: a port that another program has on ::1 is refused`, { skip }, async (t) => {
    const other = protocol === 'udp' ? createSocket('udp6').bind(0, '::1') : createServer().listen(0, '::1');
    t.after(() => other.close());
    await once(other, 'listening');
    const listen = protocol === 'udp' ? listenForDatagrams : listenOnLoopback;
    const { port } = other.address();
    await assert.rejects(listen(port, new LocalUsers('any'), assert.fail, assert.fail), /of ::1 is already in use/);
  });

  test(`${protocol}: otherwise they are rejected with the cause and the remedy`, async () => {
    const { served, notes } = await writeAndLeave(protocol, new LocalUsers('auto'));
    assert.deepEqual([served, notes.length], [0, 200]);
    assert.match(
      notes[0] ?? '',
      /could not be identified, because its socket is already closed.* --local-users any\n$/,
    );
    assert.equal(notes[0]?.includes('socket file'), protocol === 'tcp');
  });
}

test('a program that half-closes right after its request gets an answer, over IPv4 and IPv6 sockets', async (t) => {
  const end = await listenOnLoopback(
    0,
    new LocalUsers('me'),
    (socket) => void socket.pipe(socket),
    (note) => assert.fail(note),
  );
  t.after(() => end.close());
  for (const host of ['127.0.0.1', '::ffff:127.0.0.1', '::1']) {
    const client = connect({ port: end.port, host, allowHalfOpen: true }).end('who is there?');
    assert.equal(await text(client), 'who is there?');
  }
});

test('a UDP sender of this account passes the check', async (t) => {
  for (const type of ['udp4', 'udp6'] as const) {
    const sender = createSocket(type).bind(0);
    t.after(() => sender.close());
    await once(sender, 'listening');
    assert.equal(await new LocalUsers('me').checkSender('127.0.0.1', sender.address().port), undefined);
  }
});

test('a process of another account is rejected with me and auto, and served with any', async (t) => {
  // Only root can start a process as another user. Without root, the test makes its own processes appear to belong to
  // another user.
  const account = process.getuid?.() === 0 ? { uid: 33, gid: 33 } : {};
  t.mock.method(process as { getuid: () => number }, 'getuid', () => 4_242);
  const notes: string[] = [];
  const answers: string[] = [];
  for (const mode of ['me', 'auto', 'any'] as const) {
    const note = (line: string): void => void notes.push(line);
    const end = await listenOnLoopback(0, new LocalUsers(mode), (socket) => void socket.end('welcome'), note);
    t.after(() => end.close());
    const script = `cat </dev/tcp/127.0.0.1/${end.port} || true`;
    answers.push((await promisify(execFile)('bash', ['-c', script], account)).stdout);
  }
  assert.deepEqual(answers, ['', '', 'welcome']);
  assert.match(notes.join(), /^xylem: rejected .* another account \(uid \d+\)/);
});

test('the owners of open sockets are found without reading a socket table', async (t) => {
  const { mock } = t.mock.method(fs, 'openSync');
  syncBuiltinESMExports();
  t.after(() => (mock.restore(), syncBuiltinESMExports()));
  const users = new LocalUsers('me');
  const end = await listenOnLoopback(
    0,
    users,
    (socket) => void socket.end('welcome'),
    (note) => assert.fail(note),
  );
  t.after(() => end.close());
  for (const host of ['127.0.0.1', '::ffff:127.0.0.1', '::1'])
    assert.equal(await text(connect({ port: end.port, host })), 'welcome');
  const sender = createSocket('udp6').bind(0, '::1');
  t.after(() => sender.close());
  await once(sender, 'listening');
  assert.equal(await users.checkSender('::1', sender.address().port), undefined);
  assert.deepEqual(
    mock.calls.filter(({ arguments: [path] }) => String(path).includes('/net/')),
    [],
  );
});

test('a socket that listens on the port of a vanished peer does not pass for that peer', async (t) => {
  const own = await listenOnLoopback(0, new LocalUsers('any'), assert.fail, assert.fail);
  t.after(() => own.close());
  const socket = { remoteAddress: '127.0.0.1', remotePort: own.port, localAddress: '127.0.0.1', localPort: 1 };
  assert.match((await new LocalUsers('me').checkConnection(socket)) ?? '', /could not be identified/);
});

test('the check prints no warning, and also works in a Node without FFI', async () => {
  const script = `
    import { once } from 'node:events';
    import { createSocket } from 'node:dgram';
    import { connect, createServer } from 'node:net';
    import { LocalUsers } from ${JSON.stringify(import.meta.resolve('./local-users.ts'))};
    const [users, server, sender] = [new LocalUsers('me'), createServer().listen(0, '127.0.0.1'), createSocket('udp4')];
    await Promise.all([once(server, 'listening'), once(sender.bind(0, '127.0.0.1'), 'listening')]);
    connect(server.address().port, '::ffff:127.0.0.1');
    const [socket] = await once(server, 'connection');
    console.log(await users.checkConnection(socket), await users.checkSender('127.0.0.1', sender.address().port));
    process.exit();`;
  for (const flags of [[], ['--no-experimental-ffi']]) {
    const output = await promisify(execFile)(process.execPath, [...flags, '--input-type=module', '-e', script], {
      env: {},
    });
    assert.deepEqual(output, { stdout: 'undefined undefined\n', stderr: '' });
  }
});

test('--local-users reads auto as me, and refuses unknown modes', () => {
  assert.deepEqual(['ANY', 'auto', 'me'].map(readLocalUsers), ['any', 'me', 'me']);
  assert.throws(() => readLocalUsers('all'), /invalid --local-users "all": use me or any/);
});

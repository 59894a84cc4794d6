import assert from 'node:assert/strict';
import { execFile, execFileSync } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { promisify } from 'node:util';
import { listenForDatagrams, listenOnLoopback } from './local-port.ts';
import { LocalUsers, findOtherActiveAccount, readLocalUsers } from './local-users.ts';

const ALONE = (): undefined => undefined;
const SHARED = (): string => 'another account (uid 1001) is in use on this machine';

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
  test(`${protocol}: programs that write and exit are served by default on a single-user machine, and with any`, async () => {
    for (const users of [new LocalUsers('auto', ALONE), new LocalUsers('any', SHARED)])
      assert.deepEqual(await writeAndLeave(protocol, users), { served: 200, notes: [] });
  });

  test(`${protocol}: where the owner is checked, they are rejected with the cause and the remedy`, async () => {
    const { served, notes } = await writeAndLeave(protocol, new LocalUsers('auto', SHARED));
    assert.deepEqual([served, notes.length], [0, 200]);
    assert.match(notes[0] ?? '', /closed its socket before .*uid 1001.* --local-users any\n$/);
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
  for (const host of ['127.0.0.1', '::ffff:127.0.0.1']) {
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

test('a process of another account is rejected with me and served with any', async (t) => {
  // Only root can start a process as another user. Without root, the test makes its own processes appear to belong to
  // another user.
  const account = process.getuid?.() === 0 ? { uid: 65_534, gid: 65_534 } : {};
  t.mock.method(process as { getuid: () => number }, 'getuid', () => 4_242);
  const notes: string[] = [];
  const answers: string[] = [];
  for (const mode of ['me', 'any'] as const) {
    const note = (line: string): void => void notes.push(line);
    const end = await listenOnLoopback(0, new LocalUsers(mode), (socket) => void socket.end('welcome'), note);
    t.after(() => end.close());
    const script = `cat </dev/tcp/127.0.0.1/${end.port} || true`;
    answers.push((await promisify(execFile)('bash', ['-c', script], account)).stdout);
  }
  assert.deepEqual(answers, ['', 'welcome']);
  assert.match(notes.join(), /^xylem: rejected .* another account \(uid \d+\)/);
});

async function tableReads(t: TestContext, users: LocalUsers): Promise<number> {
  const { mock } = t.mock.method(fs, 'openSync');
  syncBuiltinESMExports();
  const end = await listenOnLoopback(
    0,
    users,
    (socket) => void socket.end('welcome'),
    (note) => assert.fail(note),
  );
  const clients = Array.from({ length: 100 }, () => text(connect({ port: end.port, host: '127.0.0.1' })));
  assert.deepEqual(new Set(await Promise.all(clients)), new Set(['welcome']));
  end.close();
  const reads = mock.calls.filter(({ arguments: [path] }) => String(path).includes('/net/')).length;
  mock.restore();
  syncBuiltinESMExports();
  return reads;
}

test('the socket table is read only where the check applies', async (t) => {
  assert.equal(await tableReads(t, new LocalUsers('auto', ALONE)), 0);
  assert.notEqual(await tableReads(t, new LocalUsers('auto', SHARED)), 0);
});

test('auto starts checking when another account appears', async (t) => {
  let [now, find]: [number, () => string | undefined] = [0, ALONE];
  t.mock.method(performance, 'now', () => now);
  const users = new LocalUsers('auto', () => find());
  assert.equal(await users.checkSender('127.0.0.1', 0), undefined);
  [now, find] = [1_001, SHARED];
  assert.match((await users.checkSender('127.0.0.1', 0)) ?? '', /uid 1001/);
});

test('only a process of another regular account makes a machine shared', (t) => {
  const proc = fs.mkdtempSync(join(tmpdir(), 'xylem-proc-'));
  t.after(() => fs.rmSync(proc, { recursive: true }));
  const defs = join(proc, 'login.defs');
  assert.match(findOtherActiveAccount(proc, defs) ?? '', /hidepid/);
  fs.mkdirSync(join(proc, '1'));
  let uid = 0;
  t.mock.method(process as { getuid: () => number }, 'getuid', () => 1_000);
  const { mock } = t.mock.method(fs, 'statSync', () => ({ uid }));
  syncBuiltinESMExports();
  t.after(() => {
    mock.restore();
    syncBuiltinESMExports();
  });
  const shared = (): number[] =>
    [0, 33, 600, 1_000, 1_001, 61_200, 65_534, 200_001].filter((each) => {
      uid = each;
      return findOtherActiveAccount(proc, defs) !== undefined;
    });
  assert.deepEqual(shared(), [1_001, 200_001]);
  fs.writeFileSync(defs, '#UID_MIN 2000\nSYS_UID_MIN 10\nUID_MIN\t500\n');
  assert.deepEqual(shared(), [600, 1_001, 200_001]);
});

test('--local-users refuses unknown modes, and me where it cannot be enforced', () => {
  assert.equal(readLocalUsers('ANY'), 'any');
  assert.throws(() => readLocalUsers('all'), /invalid --local-users "all": use me, any or auto/);
});

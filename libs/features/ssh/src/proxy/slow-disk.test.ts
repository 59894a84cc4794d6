/** Tests that a shell which prints faster than the disk writes is paused, and that its recording is complete. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { globSync, readFileSync } from 'node:fs';
import { open } from 'node:fs/promises';
import type { FileHandle } from 'node:fs/promises';
import { join } from 'node:path';
import { afterEach, beforeEach, test } from 'node:test';
import type { TestContext } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { Recorder } from '@xylem/recordings';
import { startSshd } from '@xylem/testkit';
import type { SshdProcess } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { WebSocket } from 'ws';
import { runScript, SSH_ACCOUNT, SSH_POLICY, SshDeployment } from './testing/ssh-deployment.ts';

const POLICY = `${SSH_POLICY}  - { name: watched, record: [everyone], leaves: ['*'], nodes: ['*:80'] }\n`;
/** Twice the buffer, and within the user's quota. */
const OUTPUT_BYTES = 2_200_000;
const COMMAND = `head -c ${OUTPUT_BYTES} /dev/zero | tr -c x =`;
/** The buffer of 1 MiB, and the packet that fills it. */
const MAX_WAITING_BYTES = 1_200_000;

let sshd: SshdProcess;
let deployment: SshDeployment;

beforeEach(async () => {
  sshd = await startSshd();
  deployment = await SshDeployment.start({ web: sshd }, POLICY);
});
afterEach(async () => {
  await deployment.world.close();
  await sshd.dispose();
});

function countRecordedBytes(): number {
  const files = globSync(join(deployment.directory, '**', '*.cast'));
  const outputs = files.flatMap((file) => readFileSync(file, 'utf8').match(/"o",.*/g) ?? []);
  return outputs.join('').replaceAll(/[^=]+/g, '').length;
}

/** Runs a shell while each write of its output takes 100 ms, and checks its recording. */
async function assertRecordedWhole(t: TestContext, runShell: () => Promise<unknown>): Promise<void> {
  await using handle = await open(import.meta.filename);
  const prototype = Object.getPrototypeOf(handle) as FileHandle;
  const output = t.mock.method(Recorder.prototype, 'output');
  let [mostWaiting, writtenBytes] = [0, 0];
  t.mock.method(prototype, 'appendFile', async function (this: FileHandle, data: Buffer | string) {
    const shownBytes = output.mock.calls.reduce((sum, { arguments: [bytes] }) => sum + bytes.length, 0);
    mostWaiting = Math.max(mostWaiting, shownBytes - writtenBytes);
    writtenBytes += data.length;
    if (data.includes('=====')) await delay(100);
    await this.writeFile(data);
  });
  await runShell();
  await eventually('the recording is complete', () => countRecordedBytes() >= OUTPUT_BYTES);
  assert.ok(mostWaiting < MAX_WAITING_BYTES, `${mostWaiting} bytes waited for the disk`);
}

test('a session through the SSH gateway waits for a slow disk', (t) =>
  assertRecordedWhole(t, () => runScript(`ssh -tt ${deployment.destination('web')} '${COMMAND}'`)));

test('a terminal in the web UI waits for a slow disk', (t) =>
  assertRecordedWhole(t, async () => {
    const headers = { authorization: `Bearer ${deployment.world.token('alice')}` };
    const key = readFileSync(join(deployment.directory, 'key'), 'utf8');
    const socket = new WebSocket(`ws://127.0.0.1:${deployment.port}/terminals/open/web.berlin:80`, { headers });
    let isPrompted = false;
    socket.on('message', (data: Buffer, isBinary) => {
      isPrompted ||= isBinary;
      if (isBinary) socket.send(JSON.stringify({ kind: 'drawn', bytes: data.length }));
      else if (data.includes('"kind":"login"')) socket.send(JSON.stringify({ kind: 'key', key, passphrase: '' }));
    });
    await once(socket, 'open');
    socket.send(JSON.stringify({ kind: 'start', login: SSH_ACCOUNT, columns: 80, rows: 24 }));
    await eventually('a prompt', () => isPrompted);
    socket.send(Buffer.from(`${COMMAND}; exit\n`));
    await once(socket, 'close');
  }));

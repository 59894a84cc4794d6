import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { RegistryLink } from './registry-link.ts';

async function openLink(t) {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-link-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const server = createServer((socket) => socket.resume()).listen(join(directory, 'socket'));
  await once(server, 'listening');
  const notes: string[] = [];
  return { server, notes, link: new RegistryLink(directory, join(directory, 'socket'), (text) => notes.push(text)) };
}

test('a registry that hangs at its start is replaced', async (t) => {
  const { server, notes, link } = await openLink(t);
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const started = link.start();
  await once(server, 'connection');
  server.once('connection', (socket) => socket.end('"ready"\n'));
  for (let turn = 0; turn < 100 && notes.length === 0; turn += 1) {
    t.mock.timers.tick(60_000);
    await nextTurn();
  }
  assert.match(notes.join(), /the registry is not ready after 60 s; starting another/);
  await started;
  assert.ok(link.isReady);
  await link.stop();
  await once(server.close(), 'close');
});

test('a startup step that fails while the registry is restarting is repeated', async (t) => {
  const { server, link } = await openLink(t);
  const started = link.start();
  const [socket] = await once(server, 'connection');
  t.after(() => {
    socket.destroy();
    server.close();
  });
  await nextTurn();
  const result = link.supervise(async () => {
    if (link.isReady) return 'done';
    socket.write('"ready"\n');
    throw new Error('connection refused');
  });
  await Promise.all([started, result]);
  assert.equal(await result, 'done');
});

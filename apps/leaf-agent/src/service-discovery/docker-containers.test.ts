import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import type { ServerResponse } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { followDockerContainers } from './docker-containers.ts';

const container = (name: string): object => ({ Names: [`/${name}`], Created: 1, Labels: { 'xylem.expose': 'true' } });

for (const [event, changed, expected] of [
  ['die', [], []],
  ['rename', [container('orders')], ['container orders']],
] as const) {
  test(`follows a ${event} event that the engine sends before its list changes`, { timeout: 20_000 }, async (t) => {
    const directory = mkdtempSync(join(tmpdir(), 'xylem-engine-'));
    const socket = join(directory, 'docker.sock');
    // The first list is the initial one, and the second follows the event.
    const lists = [[container('db')], [container('db')]];
    let events: ServerResponse | undefined;
    const engine = createServer((request, response) => {
      if (request.url?.startsWith('/events')) return (events = response).flushHeaders();
      if (lists.length === 2) events?.write(`${JSON.stringify({ Action: event })}\n`);
      response.end(JSON.stringify(lists.shift() ?? changed));
    });
    await once(engine.listen(socket), 'listening');
    const stopped = new AbortController();
    t.after(() => {
      stopped.abort();
      engine.close();
      rmSync(directory, { recursive: true });
    });

    const seen: (readonly string[])[] = [];
    const following = followDockerContainers(
      socket,
      (candidates) => {
        if (seen.push(candidates.map(({ source }) => source)) === 3) events?.end();
      },
      stopped.signal,
    );
    await assert.rejects(following, /closed the event stream/);
    assert.deepEqual(seen.slice(0, 3), [['container db'], ['container db'], expected]);
  });
}

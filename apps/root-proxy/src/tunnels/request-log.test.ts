import assert from 'node:assert/strict';
import { test } from 'node:test';
import { tunnel as wire } from '@xylem/wire';
import { RequestLogSender } from './request-log.ts';

const TICK_MS = 100;

for (const [name, { count, stalledTicks = 0, isBacklogged = false }, expected] of [
  ['requests are sent in batches', { count: 120 }, { sent: 120, messages: 3, dropped: 0 }],
  ['a flood is counted', { count: 1_300 }, { sent: 1_000, messages: 20, dropped: 300 }],
  ['requests wait for a tunnel', { count: 2, stalledTicks: 99 }, { sent: 2, messages: 1, dropped: 0 }],
  ['a queue without a tunnel is freed', { count: 2, stalledTicks: 100 }, { sent: 0, messages: 0, dropped: 0 }],
  [
    'requests wait for a slow link',
    { count: 2, stalledTicks: 200, isBacklogged: true },
    { sent: 2, messages: 1, dropped: 0 },
  ],
] as const) {
  test(name, (t) => {
    t.mock.timers.enable({ apis: ['setInterval'] });
    const batches: wire.RequestLog[] = [];
    const tunnel = { isBacklogged, send: ({ value }) => void batches.push(value) };
    const tunnels = new Map([['site', isBacklogged ? [tunnel] : []]]);
    const sender = new RequestLogSender(tunnels);
    for (let status = 0; status < count; status += 1) sender.add('site', wire.LoggedRequest.fromPartial({ status }));
    for (let tick = 0; tick < stalledTicks; tick += 1) t.mock.timers.tick(TICK_MS);
    assert.equal(batches.length, 0);
    tunnel.isBacklogged = false;
    tunnels.set('site', [tunnel]);
    for (let tick = 0; tick < 30; tick += 1) t.mock.timers.tick(TICK_MS);
    const statuses = batches.flatMap(({ requests }) => requests.map(({ status }) => status));
    const dropped = batches.reduce((sum, batch) => sum + batch.dropped, 0);
    assert.deepEqual({ sent: statuses.length, messages: batches.length, dropped }, expected);
    assert.deepEqual(statuses, [...statuses.keys()]);
  });
}

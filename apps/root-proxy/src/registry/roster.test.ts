import assert from 'node:assert/strict';
import { test } from 'node:test';
import { status } from '@grpc/grpc-js';
import { StatusError } from '@xylem/grpc';
import { ClusterRoster } from './roster.ts';

const listing = {
  otherRegistries: [],
  runningProxies: ['p1', 'peer', 'lost'],
  stoppedProxies: ['stopped'],
  siteProxies: [],
};
const failWith = (code) => () => Promise.reject(new StatusError(code, 'failed'));

for (const [name, unary, hasBucket, connections, files] of [
  ['without a bucket, a stopped root proxy has files', async () => listing, false, ['lost'], ['lost', 'stopped']],
  ['with a bucket, only a lost root proxy is missing', async () => listing, true, ['lost'], ['lost']],
  [
    'a stopped site proxy is missing even with a bucket',
    async () => ({ ...listing, siteProxies: ['stopped'] }),
    true,
    ['lost'],
    ['lost', 'stopped'],
  ],
  [
    'without a registry, nothing is known to be complete',
    failWith(status.UNAVAILABLE),
    true,
    ['responded'],
    ['responded'],
  ],
])
  test(name, async () => {
    const roster = new ClusterRoster({ proxy: 'p1', hasBucket, link: { unary }, peers: { names: () => ['peer'] } });
    const { connectionGaps, fileGaps } = await roster.listAbsent(0);
    const subjects = (gaps) => gaps.map((gap) => gap.split(' ')[2]);
    assert.deepEqual([subjects(connectionGaps), subjects(fileGaps)], [connections, files]);
  });

test('a registry that a restore has listed without an address is named with the remedy', async (t) => {
  const connections = new ClusterRoster({ addresses: [] }).openRegistries();
  t.after(() => connections.close());
  await assert.rejects(connections.find({ id: 'r2', address: '' }), /since the restore .* rm registry\/r2\)$/);
});

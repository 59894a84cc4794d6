import assert from 'node:assert/strict';
import { mkdirSync, mkdtempDisposableSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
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
    const [connectionGaps, { fileGaps }] = [await roster.listConnectionGaps(1), await roster.listAbsent(0)];
    const subjects = (gaps) => gaps.map((gap) => gap.split(' ')[2]);
    assert.deepEqual([subjects(connectionGaps), subjects(fileGaps)], [connections, files]);
  });

for (const [name, file, retiredReplicas, read, gaps] of [
  ['the files of a stopped replica close its gap', 'shared/stopped/root-proxy.audit', ['stopped'], ['stopped'], /^$/],
  ['a directory without an audit file does not', 'shared/stopped/notes', ['stopped'], [], /stopped is stopped/],
  ['nor do the files of a former replica', 'shared/stopped/root-proxy.audit', [], ['stopped'], /stopped is stopped/],
  ['a running replica answers for itself', 'shared/peer/root-proxy.audit', [], [], /stopped is stopped/],
  ['a volume that cannot be read is named', 'shared', ['stopped'], [], /cannot list replicas\.dir/],
])
  test(name as string, async () => {
    using directory = mkdtempDisposableSync(join(tmpdir(), 'xylem-roster-'));
    mkdirSync(dirname(join(directory.path, file)), { recursive: true });
    writeFileSync(join(directory.path, file), '');
    const link = { unary: async () => ({ ...listing, runningProxies: [], retiredReplicas }) };
    const roster = new ClusterRoster({
      replicasDir: join(directory.path, 'shared'),
      link,
      peers: { names: () => ['peer'] },
    });
    const { replicas, fileGaps } = await roster.listAbsent(0);
    assert.deepEqual(
      replicas.map((each) => each.name),
      read,
    );
    assert.match(fileGaps.join(), gaps);
  });

test('a registry that a restore has listed without an address is named with the remedy', async (t) => {
  const connections = new ClusterRoster({ addresses: [] }).openRegistries();
  t.after(() => connections.close());
  await assert.rejects(connections.find({ id: 'r2', address: '' }), /since the restore .* rm registry\/r2\)$/);
});

import assert from 'node:assert/strict';
import { availableParallelism } from 'node:os';
import { before, describe, test } from 'node:test';
import { readReleases, requirePackages } from '@xylem/testkit';
import { findObstacle, runProgram } from '../lifecycle-model/isolation.ts';

const MAIN = `${import.meta.dirname}/main.ts`;
const RUNS = [
  ['--sticky', '--script', 'restore, roll back; vanish r3, vanish p2'],
  // The spare agent is idle, and p2 relays all its tunnels.
  ['--sticky', '--script', 'vanish a1, vanish p2'],
  ['--seed', '1'],
  ['--seed', '2', '--sticky'],
  ['--seed', '3'],
  ['--sticky', '--script', 'lose the quorum; replace an etcd member; vanish a1'],
  ['--release', readReleases().at(-1)?.name ?? '', '--script', 'upgrade the servers; upgrade the agents'],
];

describe(
  'a highly available deployment survives',
  { skip: findObstacle(), concurrency: availableParallelism() },
  () => {
    before(() => requirePackages('etcd-server', 'etcd-client', 'haproxy', 'nftables', 'openssh-server'));
    for (const args of RUNS)
      test(args.join(' '), async (t) => assert.match(await runProgram(MAIN, t.signal, args), /^0 /));
  },
);

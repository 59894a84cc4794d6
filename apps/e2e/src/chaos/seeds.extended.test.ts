import assert from 'node:assert/strict';
import { availableParallelism } from 'node:os';
import { describe, test } from 'node:test';
import { readReleases } from '@xylem/testkit';
import { findObstacle, runProgram } from '../lifecycle-model/isolation.ts';

const MAIN = `${import.meta.dirname}/main.ts`;
const RUNS = [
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
    for (const args of RUNS)
      test(args.join(' '), async (t) => assert.match(await runProgram(MAIN, t.signal, args), /^0 /));
  },
);

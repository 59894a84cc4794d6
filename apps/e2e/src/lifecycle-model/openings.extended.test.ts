import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { describe, test } from 'node:test';
import { readReleases } from '@xylem/testkit';
import { findObstacle, runModel } from './isolation.ts';
import { OPENINGS } from './steps.ts';

const FAILURES = [
  ['0.5', 'new-port', /^1 .*step 4: check-unaided\nm1 is stuck: .*:7200: connection refused/s],
  ['0.5', 'rolled-back-disk', /^1 .*step 5: check\nm1 is stuck: .*has a newer certificate.*exited with status 2/s],
  ['0.6', 'rotation', /^1 .*step 5: check\n.*m1 is reachable, but ssh fails: .*Permission denied/s],
  ['0.6', 'reused-name', /^1 .*step 7: check\n.*the certificate for m3 opens the earlier m1/s],
  ['0.6', 'running-copy', /^1 .*step 1: use-copy\na login to the copy removed a user of the original/s],
  ['0.6', 'rehearsed-move', /^1 .*step 2: rehearse-move\n.*m1 is stuck/s],
  ['0.8', 'restored-policy', /^1 .*step 6: check-unaided\nbob's access was withdrawn, but/s],
  ['0.8', 'rolled-back-store', /^1 .*step 8: check-unaided\nm2 was removed or replaced, but is reachable/s],
] as const;

describe(
  'the scripted sequences of the lifecycle model',
  { skip: findObstacle(), concurrency: availableParallelism() },
  () => {
    for (const name of Object.keys(OPENINGS).filter((each) => each !== 'short'))
      test(name, async (t) => assert.match(await runModel(t.signal, '--opening', name), /^0 /));

    const latest = readReleases().at(-1).name;
    for (const name of ['downgrades', 'return-after-downgrade'])
      test(`${name}, with release ${latest}`, async (t) =>
        assert.match(await runModel(t.signal, '--opening', name, '--earlier', latest), /^0 /));

    for (const [release, name, failure] of FAILURES)
      test(`release ${release} fails: ${name}`, async (t) => {
        const result = await runModel(t.signal, '--opening', name, '--release', release, '--patience-ms', '45000');
        assert.match(result, failure);
        rmSync(/^the logs are in (.*)$/m.exec(result)?.[1] ?? assert.fail(result), { recursive: true });
      });
  },
);

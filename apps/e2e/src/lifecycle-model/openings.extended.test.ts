import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { describe, test } from 'node:test';
import { findObstacle, runModel } from './isolation.ts';
import { OPENINGS } from './steps.ts';

const FAILURES = [
  ['0.8', 'restored-policy', /^1 .*step 6: check-unaided\nbob's access was withdrawn, but/s],
  ['0.8', 'rolled-back-store', /^1 .*step 8: check-unaided\nm2 was removed or replaced, but is reachable/s],
] as const;

describe(
  'the scripted sequences of the lifecycle model',
  { skip: findObstacle(), concurrency: availableParallelism() },
  () => {
    for (const name of Object.keys(OPENINGS).filter((each) => each !== 'short'))
      test(name, async (t) => assert.match(await runModel(t.signal, '--opening', name), /^0 /));

    for (const [release, name, failure] of FAILURES)
      test(`release ${release} fails: ${name}`, async (t) => {
        const result = await runModel(t.signal, '--opening', name, '--release', release, '--patience-ms', '45000');
        assert.match(result, failure);
        rmSync(/^the logs are in (.*)$/m.exec(result)?.[1] ?? assert.fail(result), { recursive: true });
      });
  },
);

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { PLANTED_RESUMPTION_BUGS, detectPlantedResumptionBug } from './planted.ts';
import { simulateResumption } from './run.ts';

test('connections survive mass disconnects and handovers, and a seed determines its run', async () => {
  for (let seed = 1; seed <= 20; seed += 1) {
    const { violation, hash, summary } = await simulateResumption({ seed });
    assert.equal(violation, undefined, `seed ${seed}, ${summary}`);
    if (seed % 5 === 0) assert.equal((await simulateResumption({ seed })).hash, hash);
  }
});

test('each planted bug in resumption is detected by the expected invariant', async () => {
  const found = [];
  for (const name of Object.keys(PLANTED_RESUMPTION_BUGS))
    found.push((await detectPlantedResumptionBug(name, 40)).violation?.invariant);
  assert.deepEqual(found, ['R3', 'R2', 'R2', 'R1', 'R1', 'R1']);
});

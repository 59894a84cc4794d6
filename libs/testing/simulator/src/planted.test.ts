import assert from 'node:assert/strict';
import { test } from 'node:test';
import { detectPlantedBug } from './planted.ts';

/** The bugs that are caught quickly. `npm run sim -- --planted` runs all of them. */
const QUICK: Readonly<Record<string, string>> = {
  'backoff without a ceiling': 'L6',
  'dials while idle': 'L2',
  'a tunnel that closes does not free its claim': 'S4',
  'a claim is granted twice': 'S1',
  'claims are written without a lease': 'S3',
  'a drain closes before it announces': 'drain',
};

test('each planted bug is detected by the expected invariant', () => {
  for (const [name, invariant] of Object.entries(QUICK))
    assert.equal(detectPlantedBug(name, 40).violation?.invariant, invariant, name);
});

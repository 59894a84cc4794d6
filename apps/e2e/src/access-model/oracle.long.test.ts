import assert from 'node:assert/strict';
import { readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { applyStep, expectStep } from './oracle/oracle.ts';
import { createState } from './oracle/state.ts';
import type { Sequence } from './run.ts';
import { OPENINGS } from './steps/openings.ts';
import { randomSequence } from './steps/random-steps.ts';

/** Follows a sequence in the oracle alone, and returns each step with its verdict. */
function rehearse({ steps }: Sequence) {
  const state = createState();
  const history = [];
  for (const step of steps(state)) {
    history.push({ step, ...expectStep(state, step) });
    applyStep(state, step);
  }
  return history;
}

test('the oracle imports nothing from outside its directory', () => {
  const directory = join(import.meta.dirname, 'oracle');
  const sources = readdirSync(directory).map((file) => readFileSync(join(directory, file), 'utf8'));
  const imported = sources.flatMap((source) =>
    [...source.matchAll(/(?:from|import)[ (]'([^']+)'/g)].map(([, path]) => path),
  );
  assert.ok(imported.length > 0);
  assert.deepEqual(
    imported.filter((path) => !path?.startsWith('./')),
    [],
  );
});

test('the oracle has a verdict on every step of the openings and of random sequences', () => {
  for (const sequence of [...Object.values(OPENINGS).flat(), randomSequence(2, 600)]) {
    const undecided = rehearse(sequence).filter(({ isAllowed }) => isAllowed === undefined);
    assert.deepEqual(undecided, [], sequence.name);
  }
});

test('a seed gives the same steps however many are taken, and another seed gives others', () => {
  const steps = rehearse(randomSequence(3, 200));
  assert.equal(steps.length, 200);
  assert.deepEqual(rehearse(randomSequence(3, 90)), steps.slice(0, 90));
  assert.notDeepEqual(rehearse(randomSequence(4, 200)), steps);
});

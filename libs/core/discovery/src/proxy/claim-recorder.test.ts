import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Deadlines } from '@xylem/base';
import { fixedRandom, seededRandom } from '../testing/random.ts';
import { ClaimRecorder } from './claim-recorder.ts';

/** Returns a recorder with registration 5. A grant's name is both its tunnel and its nonce. */
function createRecorder(random = fixedRandom(0)) {
  const deadlines = new Deadlines();
  const effects: Record<string, string>[] = [];
  const recorder = new ClaimRecorder({ random, deadlines, emit: (effect) => effects.push(effect) });
  assert.equal(recorder.connected, false);
  recorder.registryConnected(5n);
  const last = () => effects.at(-1).request;
  const claim = (nonce, token, incarnation = 5) => ({
    leaf: 'berlin',
    nonce,
    token: BigInt(token),
    incarnation: BigInt(incarnation),
  });
  const steps = {
    want: (name) => recorder.desire('berlin', name && { tunnel: name, nonce: name }),
    recorded: (token, request = last()) => recorder.recorded(Number(request), BigInt(token)),
    released: () => recorder.released(last()),
    unknown: () => recorder.unknown(last(), 'record', 0),
    stale: () => recorder.refused(last(), 'stale-incarnation', undefined, 0),
    heldBy: (incarnation) => recorder.refused(last(), 'held', incarnation && claim('other', 8, incarnation), 0),
    disconnect: () => recorder.registryLost(),
    connect: (incarnation) => recorder.registryConnected(BigInt(incarnation)),
    view: (revision, ...seen) =>
      recorder.observed(seen.length > 0 ? [claim(...seen)] : [], 'others-missing', BigInt(revision)),
    deleted: (leaf) => recorder.observed([], [{ leaf }], 99n),
    wait: (ms) => {
      assert.equal(deadlines.next(), Number(ms));
      deadlines.takeDue(Infinity);
      recorder.expired('berlin', 0);
    },
    token: (name, token) => assert.equal(recorder.getToken('berlin', name), BigInt(token)),
    unrecorded: (count) => assert.equal(recorder.unrecorded, Number(count)),
    idle: () => assert.deepEqual([recorder.unrecorded, deadlines.size], [0, 0]),
  };
  return { recorder, effects, steps };
}

// Each step is followed by ` > ` and its results, if it has any.
const WRITING = 'want a > record a';
const RECORDED = `${WRITING}; recorded 7 > confirmed a`;
for (const [name, script] of Object.entries({
  'has a token only while it is recorded': `token a 0; ${WRITING}; token a 0; unrecorded 1; recorded 7 > confirmed a; want a; token a 7; token b 0; idle`,
  'is released once': `want; ${RECORDED}; want > release 7; token a 0; unrecorded 1; released; released; idle`,
  'is released before its successor is written': `${RECORDED}; want b > release 7; token b 0; released > record b`,
  'that ends during its write is released afterwards': `${WRITING}; want; recorded 7 > release 7`,
  'with an unknown outcome is retried with backoff': `${WRITING}; unknown; unknown; want; wait 125 > record a; wait 10000; wait 250 > record a; recorded 7 > release 7`,
  'is released again after a timeout': `${RECORDED}; want > release 7; wait 10000; wait 125 > release 7; released; idle`,
  'ignores an answer of the wrong kind': `${WRITING}; released; recorded 7 > confirmed a; want > release 7; recorded 8; stale; unknown; released; idle`,
  'waits for a registry': 'disconnect; want a; want; idle; want b; connect 5 > record b',
  'resolves an interrupted write first': `${WRITING}; disconnect; unrecorded 1; want b; connect 5 > record a; recorded 7 1; recorded 7 > release 7`,
  'is written again only under a new registration': `${RECORDED}; disconnect; connect 5; connect 6 > record a; connect 7 > record a; recorded 8 2`,
  'is retried at once after a reconnect': `${WRITING}; unknown; connect 5 > record a`,
  'waits for an older registration to lapse': `${WRITING}; heldBy 4; wait 125 > record a; stale; wait 250 > record a; stale; want b > record b; stale; want; idle`,
  'replaces a stray record of its own registration': `${WRITING}; heldBy 5 > release 8; released > record a`,
  'is lost to a newer or unknown holder': `${WRITING}; heldBy 6 > lost a, record a; heldBy > lost a, record a`,
  'is not lost by the refusal of its predecessor': `${WRITING}; want b; heldBy 6 > record b; want; heldBy 6; idle`,
  'is written again if a current view lacks it': `${RECORDED}; view 6; view 7 a 7; deleted tokyo; view 7 > record a; recorded 8 > confirmed a; deleted berlin > record a`,
  'is confirmed by a view, unless a request is in flight': `${WRITING}; view 7 a 7; unknown; view 7 a 7 > confirmed a; idle`,
  'ignores a view during its release': `${RECORDED}; want > release 7; view 9; disconnect; connect 5 > release 7`,
  'that was written late is released': 'view 7 a 7 4; view 7 a 7 > release 7; released; idle',
  'is written again after a restore': `${RECORDED}; view 6 a 6; view 7 a 6 > release 6; released > record a`,
})) {
  test(`a claim ${name}`, () => {
    const { recorder, effects, steps } = createRecorder();
    for (const line of script.split('; ')) {
      const [step, expected = ''] = line.split(' > ');
      const [action, ...values] = step.split(' ');
      const sent = effects.length;
      const outcomes = [steps[action](...values) ?? []].flat().map(({ kind, tunnel }) => `${kind} ${tunnel}`);
      recorder.pump(0);
      const requests = effects
        .slice(sent)
        .map(({ type, nonce, token }) => `${type.replace('Claim', '')} ${nonce ?? token}`);
      assert.equal([...outcomes, ...requests].join(', '), expected, line);
    }
  });
}

test('at most 64 writes are in flight, and a reconnect repeats them in the order of their sites', () => {
  const { recorder, effects } = createRecorder();
  const leaves = Array.from({ length: 66 }, (_, index) => `site-${(index * 5) % 66}`);
  const pump = () => {
    recorder.pump(0);
    return effects.splice(0).map(({ leaf }) => leaf);
  };
  for (const leaf of leaves) recorder.desire(leaf, { nonce: leaf });
  assert.deepEqual(pump(), leaves.slice(0, 64));
  for (const request of [1, 2]) recorder.unknown(request, 'record', 0);
  assert.deepEqual(pump(), leaves.slice(64));
  recorder.registryConnected(6n);
  assert.deepEqual(pump(), leaves.toSorted().slice(0, 64));
});

test('nonces differ within and between processes', () => {
  const [one, other] = [1, 2].map((seed) => createRecorder(seededRandom(seed)).recorder);
  assert.equal(new Set([one, one, other].map((recorder) => recorder.nextNonce())).size, 3);
});

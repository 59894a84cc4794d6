import assert from 'node:assert/strict';
import { duplexPair } from 'node:stream';
import { test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { Lane } from '@xylem/connection';
import { carry } from '@xylem/wire';
import { ReuseWatch } from './reuse-watch.ts';

const TIMEOUT_MS = 15_000;
const STEP_MS = 250;

/** Returns an idle lane. Its peer's next bytes take `linkMs`, and the peer needs `nodeMs` to answer a dial. */
async function createLane(linkMs: number, nodeMs: number, answersPings: boolean): Promise<Lane> {
  const [near, far] = duplexPair();
  const [lane, peer] = [new Lane(near), new Lane(far)];
  if (answersPings) lane.ping();
  await turn();
  lane.idle();
  far.cork();
  setTimeout(() => far.uncork(), linkMs);
  const answer = (): void => peer.send({ $case: 'outcome', value: carry.Outcome.create() });
  void peer.next(TIMEOUT_MS).then(() => setTimeout(answer, nodeMs));
  near.once('close', () => far.destroy());
  return lane;
}

const NEVER = 1e9;
for (const kind of ['ordinary', 'sealed'])
  for (const { name, linkMs = 0, nodeMs = 0, openMs = 0, canOpen = true, answersPings = true, opens, end } of [
    { name: 'a healthy link', opens: 0, end: 'answered' },
    { name: 'a slow node', nodeMs: 9_000, opens: 0, end: 'answered' },
    { name: 'a slow link', linkMs: 6_000, openMs: 3_000, opens: 1, end: 'answered' },
    { name: 'a short outage', linkMs: 6_000, canOpen: false, opens: 2, end: 'answered' },
    { name: 'a slow node and an old root proxy', linkMs: 9_000, answersPings: false, opens: 0, end: 'answered' },
    { name: 'dropped lanes', linkMs: NEVER, opens: 1, end: 'replaced' },
    { name: 'dropped lanes and an old root proxy', linkMs: NEVER, answersPings: false, opens: 0, end: 'timed out' },
  ])
    test(`two dials on reused ${kind} lanes, with ${name}: ${end}`, async (t) => {
      t.mock.timers.enable({ apis: ['setTimeout', 'Date'] });
      t.mock.method(performance, 'now', () => Date.now());
      const lanes = await Promise.all(Array.from({ length: 5 }, () => createLane(linkMs, nodeMs, answersPings)));
      const openBeside = t.mock.fn(
        () => new Promise<void>((resolve, reject) => void setTimeout(canOpen ? resolve : reject, openMs)),
      );
      const watch = new ReuseWatch({ silentMs: () => 1_000, openBeside, listLanes: () => lanes });
      t.mock.timers.tick(1);
      const ends = lanes.slice(0, 2).map((lane, at) => {
        const request = async (): Promise<string> => {
          lane.send({ $case: 'open', value: carry.Open.create() });
          return (await lane.next(TIMEOUT_MS)) ? 'answered' : lane.isOpen ? 'timed out' : 'replaced';
        };
        return watch.run(lane, request, kind === 'sealed' ? lanes[at + 2] : undefined);
      });
      for (let ms = 0; ms <= TIMEOUT_MS; ms += STEP_MS) {
        await turn();
        t.mock.timers.tick(STEP_MS);
      }
      assert.deepEqual(await Promise.all(ends), [end, end]);
      assert.equal(openBeside.mock.callCount(), opens);
      assert.equal(lanes.filter(({ isOpen }) => isOpen).length, end === 'answered' ? lanes.length : 0);
      for (const lane of lanes) lane.close();
      t.mock.timers.runAll();
      await turn();
    });

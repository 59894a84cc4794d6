import { setTimeout as delay } from 'node:timers/promises';
import type { Lane, LaneMessage } from '../lane.ts';
import { outcomeFromWire, reasonFromWire } from '../outcome.ts';
import type { DialOutcome, ResetReason } from '../outcome.ts';
import { plainText } from '@xylem/base';
import type { Side } from '../side.ts';
import { APART_MS } from './lasting-connections.ts';
import { LastingSide } from './lasting-side.ts';

const FIRST_PAUSE_MS = 50;
const LONGEST_PAUSE_MS = 2_000;

/** What came of one try to go on with a connection over another lane. */
export type Resumed =
  | { readonly kind: 'connected'; readonly lane: Side; readonly receivedBytes: number }
  /** There may be a way later. */
  | { readonly kind: 'no-way'; readonly detail: string }
  | { readonly kind: 'over'; readonly reason: ResetReason; readonly detail: string };

/** Asks the agent that has the connection to go on with it. Never rejects. */
export type Resume = (from: ReturnType<LastingSide['leave']>) => Promise<Resumed>;

/** The user's end of a connection. When its lane is lost it looks for another way, for two minutes. */
export class UsersEnd extends LastingSide {
  constructor(lane: Side, resume: Resume) {
    super(lane, (detail) => void findWay(this, resume, detail));
  }

  /** The last words of a user who resets count for nothing. */
  override reset(reason: ResetReason, detail: string): void {
    this.close();
    super.reset(reason, detail);
  }
}

async function findWay(side: LastingSide, resume: Resume, lostBy: string): Promise<void> {
  const giveUpAt = performance.now() + APART_MS;
  for (let pauseMs = FIRST_PAUSE_MS; ; pauseMs = Math.min(2 * pauseMs, LONGEST_PAUSE_MS)) {
    const found = await resume(side.leave());
    if (found.kind === 'connected') return side.goOn(found.lane, found.receivedBytes);
    if (found.kind === 'over') return side.giveUp(found.reason, found.detail);
    // A reset connection counts against no quota. The first tries tell the agent; without them it gives up by itself.
    if (side.isReset && pauseMs === LONGEST_PAUSE_MS) return;
    if (performance.now() > giveUpAt) {
      return side.giveUp('tunnel-lost', `${lostBy}; no other way was found for ${APART_MS / 1_000} s: ${found.detail}`);
    }
    await delay(pauseMs * (0.5 + Math.random() / 2));
  }
}

/** Reads the answer to `open` with `resume`. */
export function readResumed(lane: Lane, answer: LaneMessage | undefined): Resumed {
  if (answer?.$case === 'reset') {
    const [reason, detail] = [reasonFromWire(answer.value.reason), plainText(answer.value.detail)];
    return reason === 'denied' ? { kind: 'over', reason, detail } : { kind: 'no-way', detail };
  }
  if (answer?.$case !== 'outcome') return { kind: 'no-way', detail: 'no answer came in time' };
  const { code, receivedBytes = 0n } = answer.value;
  const outcome = outcomeFromWire(code) ?? 'invalid';
  if (outcome === 'connected') return { kind: 'connected', lane, receivedBytes: Number(receivedBytes) };
  return notResumed(outcome, plainText(answer.value.detail));
}

/** Whether there may be a way later. */
export function notResumed(outcome: Exclude<DialOutcome, 'connected'>, detail: string): Resumed {
  switch (outcome) {
    case 'denied':
      return { kind: 'over', reason: 'denied', detail };
    case 'refused':
    case 'invalid':
      return { kind: 'over', reason: 'peer-reset', detail };
    default:
      return { kind: 'no-way', detail: detail === '' ? outcome : detail };
  }
}

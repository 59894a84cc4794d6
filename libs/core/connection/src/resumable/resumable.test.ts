// @test-alone: all connections of a process share its buffers, memory budget and timers.
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { PRODUCTION_COMPONENTS, runResumeModel } from '../testing/resume-model.ts';
import type { ResumeComponents } from '../testing/resume-model.ts';
import type { EndpointListener } from '../endpoint.ts';
import { ResumableConnections } from './resumable-connections.ts';
import { ResumableEndpoint } from './resumable-endpoint.ts';
import { ReplayBuffer } from './replay-buffer.ts';

const SEEDS = 500;

test('under any lane failures, a connection delivers every byte exactly once or resets both ends', () => {
  for (let seed = 0; seed < SEEDS; seed += 1) assert.equal(runResumeModel(seed), undefined, `seed ${seed}`);
});

test('a one-megabyte burst is acknowledged promptly with a single message', ({ mock }) => {
  mock.timers.enable({ apis: ['setTimeout'] });
  const confirmed: number[] = [];
  let lane: EndpointListener | undefined;
  const side = new ResumableEndpoint({
    ...NO_LANE,
    start: (listener) => void (lane = listener),
    confirm: (bytes) => void confirmed.push(bytes),
  });
  const user = { read: nothing, ended: nothing, drained: nothing, flushed: nothing, confirmed: nothing, lost: nothing };
  side.start(user);
  for (let count = 0; count < 64; count += 1) lane?.read(Buffer.alloc(16_384));
  mock.timers.tick(10);
  assert.deepEqual(confirmed, [1_048_576]);
});

/** Injected bugs, each with the violation that must detect it. */
const MISTAKES: Readonly<Record<string, { readonly parts: Partial<ResumeComponents>; readonly found: RegExp }>> = {
  'retransmits data that was already received': {
    parts: {
      Ledger: class extends ReplayBuffer {
        #confirmed = 0;
        override confirm(bytes: number, hasEnd: boolean): boolean {
          this.#confirmed = bytes;
          return super.confirm(bytes, hasEnd);
        }
        override missing(receivedBytes: number): ReturnType<ReplayBuffer['missing']> {
          return super.missing(Math.min(receivedBytes, this.#confirmed));
        }
      },
    },
    found: /another byte/,
  },
  'sends nothing again': {
    parts: {
      Ledger: class extends ReplayBuffer {
        override missing(): ReturnType<ReplayBuffer['missing']> {
          return [];
        }
      },
    },
    found: /another byte|clean end too early/,
  },
  'does not count received bytes': {
    parts: {
      Ledger: class extends ReplayBuffer {
        override get receivedBytes(): number {
          return 0;
        }
      },
    },
    found: /for nothing/,
  },
  'retains acknowledged data': {
    parts: {
      Ledger: class extends ReplayBuffer {
        override confirm(_bytes: number, hasEnd: boolean): boolean {
          return super.confirm(0, false) || hasEnd;
        }
      },
    },
    found: /kept after the end/,
  },
  'does not retransmit an end message that was sent on a lost lane': {
    parts: {
      Ledger: class extends ReplayBuffer {
        override get hasSentEnd(): boolean {
          return false;
        }
      },
    },
    found: /waits for ever/,
  },
  'treats a retransmitted end message as a new one': {
    parts: {
      Ledger: class extends ReplayBuffer {
        override receiveEnd(): boolean {
          super.receiveEnd();
          return true;
        }
      },
    },
    found: /second end/,
  },
  'accepts a stale resume attempt': {
    parts: {
      Ledger: class extends ReplayBuffer {
        override takeAttempt(): boolean {
          return true;
        }
      },
    },
    found: /stale attempt/,
  },
  'accepts a resume request from another user': {
    parts: {
      Connections: class extends ResumableConnections {
        override takeOver(id: string, _owner: string, attempt: number): ReturnType<ResumableConnections['takeOver']> {
          return super.takeOver(id, 'user/alice', attempt);
        }
      },
    },
    found: /another user/,
  },
  'waits forever for the user to resume': {
    parts: {
      Connections: class extends ResumableConnections {
        override sweep(): void {
          // The injected bug is that connections never time out.
        }
      },
    },
    found: /the node waits for ever/,
  },
  'discards a reset connection before its final data is delivered': {
    parts: {
      Connections: class extends ResumableConnections {
        override finish(): void {
          this.begin('nonce', 'nobody', { ...NO_LANE });
        }
      },
    },
    found: /last words/,
  },
};

const nothing = (): void => undefined;
const NO_LANE = { start: nothing, write: () => true, end: nothing, reset: nothing, pause: nothing, resume: nothing };

test('A49: a user who resumes repeatedly without reading is sent only what each lane can buffer', () => {
  const [most, kept] = [1_048_576, 64];
  const side = new ResumableEndpoint({ ...NO_LANE }, { detached: nothing, active: nothing });
  for (let piece = 0; piece < kept; piece += 1) side.write([Buffer.alloc(65_536)], 65_536);
  for (let attempt = 1; attempt <= 3; attempt += 1) {
    let sentBytes = 0;
    const write = (_: readonly Buffer[], bytes: number): boolean => (sentBytes += bytes) <= most;
    assert.equal(side.takeOver(attempt), 0);
    side.attach({ ...NO_LANE, write }, 0);
    assert.ok(sentBytes > most && sentBytes < 1.5 * most, `${sentBytes}`);
  }
  side.close();
});

test('a writer that was held back is woken even if it wrote again after the cause had gone', (t) => {
  const drained = t.mock.fn();
  const user = { read: nothing, ended: nothing, drained, flushed: nothing, confirmed: nothing, lost: nothing };
  const write = (endpoint: ResumableEndpoint, bytes: number): boolean => endpoint.write([Buffer.alloc(bytes)], bytes);
  const causes: Record<string, (side: ResumableEndpoint) => void> = {
    'the full lane is lost': (side) => {
      side.attach({ ...NO_LANE, write: () => false }, 0);
      assert.equal(write(side, 1), false);
      side.lost('tunnel-lost', '');
      write(side, 1);
      side.attach(NO_LANE, 2);
    },
    'another connection frees the shared buffer': (side) => {
      const other = new ResumableEndpoint(NO_LANE);
      write(other, 6_000_000);
      assert.equal(write(side, 3_000_000), false);
      other.close();
      write(side, 1);
      side.confirmed(3_000_001, false);
    },
  };
  for (const [name, run] of Object.entries(causes)) {
    drained.mock.resetCalls();
    const side = new ResumableEndpoint(NO_LANE, { detached: nothing, active: nothing });
    side.start(user);
    run(side);
    assert.equal(drained.mock.callCount(), 1, name);
  }
});

describe('the invariant checks detect an implementation that', () => {
  for (const [name, { parts, found }] of Object.entries(MISTAKES)) {
    test(name, () => {
      const seen = new Set<string>();
      for (let seed = 0; seed < SEEDS; seed += 1) {
        const violation = runResumeModel(seed, { ...PRODUCTION_COMPONENTS, ...parts });
        if (violation !== undefined && found.test(violation)) return;
        if (violation !== undefined) seen.add(violation);
      }
      assert.fail(`none of ${SEEDS} seeds finds it, but: ${[...seen].join('; ')}`);
    });
  }
});

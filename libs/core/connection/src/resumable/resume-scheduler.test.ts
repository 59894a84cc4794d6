/** Runs the scheduler and the agent's table against each other, over lanes in memory and in virtual time. */
// @test-alone: all connections of a process share its buffers, memory budget and timers.
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { duplexPair } from 'node:stream';
import { mock, test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import type { Clock } from '@xylem/base';
import { Connection } from '../connection.ts';
import type { Endpoint, EndpointListener } from '../endpoint.ts';
import { Lane } from '../lane.ts';
import { AgentStandbyChannel } from './agent-standby.ts';
import { ResumableClientEndpoint } from './client-endpoint.ts';
import { ResumableConnections } from './resumable-connections.ts';
import { ResumableEndpoint } from './resumable-endpoint.ts';
import type { ResumeFailure, ResumePath } from './resume-path.ts';
import { ResumeScheduler } from './resume-scheduler.ts';

const DOWN: ResumeFailure = { kind: 'retryable', detail: 'no route' };
const idOf = (nonce: Buffer): string => nonce.toString('hex');

/** A program at one end of a connection. */
class Program implements Endpoint {
  received = '';
  outcome: string | undefined;
  isPaused = false;
  #listener: EndpointListener | undefined;

  start(listener: EndpointListener): void {
    this.#listener = listener;
  }
  write(pieces: readonly Buffer[]): boolean {
    this.received += pieces.join('');
    return true;
  }
  end(): void {
    this.outcome = 'ended';
  }
  reset(reason: string, detail: string): void {
    this.outcome = `${reason}: ${detail}`;
  }
  pause(): void {
    this.isPaused = true;
  }
  resume(): void {
    this.isPaused = false;
  }
  send(text: string): void {
    this.#listener?.read(Buffer.from(text));
  }
  close(): void {
    this.#listener?.ended();
  }
  crash(): void {
    this.#listener?.lost('peer-reset', 'crashed');
  }
}

class World implements Clock {
  isUp = true;
  knowsStandby = true;
  isLoggedIn = true;
  /** Attempts are served one after another, as by one core. */
  attemptMs = 10;
  attempts = 0;
  table = new ResumableConnections({ now: () => this.#now });
  readonly scheduler = new ResumeScheduler(this, { next: () => 0.5 });
  readonly standbyLanes: Lane[] = [];
  #lanes: Lane[] = [];
  #now = 0;
  #freeAt = 0;
  readonly #timers = new Set<{ at: number; ring: () => void }>();

  now(): number {
    return this.#now;
  }

  at(at: number, ring: () => void): () => void {
    const timer = { at, ring };
    this.#timers.add(timer);
    return () => this.#timers.delete(timer);
  }

  async run(ms: number): Promise<void> {
    for (const until = this.#now + ms; ;) {
      for (let turns = 0; turns < 4; turns += 1) await turn();
      const [next] = [...this.#timers].toSorted((a, b) => a.at - b.at);
      if (next === undefined || next.at > until) {
        this.#now = until;
        return this.table.sweep();
      }
      this.#now = Math.max(this.#now, next.at);
      this.#timers.delete(next);
      this.table.sweep();
      next.ring();
    }
  }

  open(count: number, group = 'db'): { user: Program; node: Program }[] {
    return Array.from({ length: count }, () => {
      const [user, node, nonce] = [new Program(), new Program(), randomBytes(16)];
      const [near, far] = this.#lanePair();
      const { table } = this;
      const atAgent = new Connection(table.begin(idOf(nonce), 'alice', far), node);
      void atAgent.closed.then(() => table.finish(idOf(nonce)));
      new Connection(user, new ResumableClientEndpoint(near, this.#path(nonce, group), this.scheduler));
      return { user, node };
    });
  }

  cutLanes(): void {
    for (const lane of this.#lanes.splice(0)) lane.fail('tunnel-lost', 'cut');
  }

  #lanePair(): [Lane, Lane] {
    const [a, b] = duplexPair();
    const lanes: [Lane, Lane] = [new Lane(a), new Lane(b)];
    this.#lanes.push(...lanes);
    return lanes;
  }

  async #reach(): Promise<boolean> {
    this.attempts += 1;
    this.#freeAt = Math.max(this.#freeAt, this.#now) + this.attemptMs;
    await new Promise<void>((resolve) => this.at(this.#freeAt, resolve));
    return this.isUp;
  }

  #path(connection: Buffer, group: string): ResumePath {
    return {
      connection,
      route: 'a1',
      group,
      resume: async ({ attempt, receivedBytes }) => {
        if (!this.isLoggedIn) return { kind: 'over', reason: 'denied', detail: 'expired', needsLogin: true };
        if (!(await this.#reach()) || group === 'unreachable') return DOWN;
        const taken = this.table.takeOver(idOf(connection), 'alice', attempt);
        if (typeof taken === 'string') return { kind: 'over', reason: 'peer-reset', detail: taken };
        const [near, far] = this.#lanePair();
        taken.side.attach(far, receivedBytes);
        return { kind: 'connected', lane: near, receivedBytes: taken.receivedBytes };
      },
      openStandby: async (channel) => {
        if (!(await this.#reach())) return DOWN;
        if (!this.knowsStandby) return { kind: 'over', reason: 'peer-reset', detail: 'unknown' };
        const [near, far] = this.#lanePair();
        this.standbyLanes.push(far);
        new Connection(new ResumableEndpoint(far), new AgentStandbyChannel(this.table, 'alice', idOf));
        new Connection(channel, new ResumableEndpoint(near));
        return undefined;
      },
    };
  }
}

const outcomes = (all: readonly { user: Program; node: Program }[]): string[] => [
  ...new Set(all.flatMap(({ user, node }) => [user.outcome ?? 'open', node.outcome ?? 'open'])),
];

test('a route that is down is probed once, however many connections wait for it', async () => {
  const attemptsFor = async (count: number): Promise<number> => {
    const world = new World();
    for (const { user } of world.open(count)) user.send('x');
    world.isUp = false;
    world.cutLanes();
    await world.run(60_000);
    world.scheduler.close('cancelled', '');
    return world.attempts;
  };
  const [one, many] = [await attemptsFor(1), await attemptsFor(500)];
  assert.ok(one > 20 && many <= one + 4, `${one} attempts for one connection, ${many} for 500`);
});

test('only connections with data need an attempt, whichever end has the data', async () => {
  const world = new World();
  const all = world.open(1_000);
  world.cutLanes();
  const [up, down, closing] = [all[999], all[998], all[997]];
  up.user.send('up');
  down.node.send('down');
  closing.node.close();
  await world.run(90);
  assert.deepEqual([up.node.received, down.user.received, closing.user.outcome], ['up', 'down', 'ended']);
  assert.equal(world.attempts, 4);
  all[996].node.send('later');
  all[995].user.send('later');
  await world.run(30);
  assert.deepEqual([all[996].user.received, all[995].node.received], ['later', 'later']);
});

test('a download that waits only for a lost acknowledgement does not count as idle', async () => {
  const world = new World();
  const { user, node } = world.open(100)[99];
  // The user's end acknowledges nothing, as if its acknowledgements had been in the root proxy that failed.
  const acknowledge = mock.method(ResumableClientEndpoint.prototype as ResumableEndpoint, 'confirm', () => undefined);
  while (!node.isPaused) {
    node.send('x'.repeat(60_000));
    await world.run(0);
  }
  world.cutLanes();
  acknowledge.mock.restore();
  assert.ok(user.received.length > 8_000_000);
  await world.run(90);
  assert.equal(node.isPaused, false);
});

test('idle connections all get their lanes back in the end, and the standby channel then closes cleanly', async () => {
  const world = new World();
  const all = world.open(50);
  world.cutLanes();
  await world.run(10_000);
  assert.equal(world.attempts, 51);
  assert.deepEqual(outcomes(all), ['open']);
  assert.equal(world.standbyLanes[0].failure, undefined);
  world.standbyLanes[0].fail('denied', 'a lane without a connection');
  await world.run(1_000);
  assert.deepEqual(outcomes(all), ['open']);
});

test('time in the queue does not count against a connection', async () => {
  const world = new World();
  world.attemptMs = 1_000;
  const all = world.open(300);
  world.cutLanes();
  for (const { user } of all) user.send('hello');
  await world.run(310_000);
  assert.deepEqual(outcomes(all), ['open']);
  assert.ok(all.every(({ node }) => node.received === 'hello'));
});

test('without a route, both ends reset a connection two minutes after the standby channel was lost', async () => {
  const world = new World();
  world.attemptMs = 2_000;
  const all = world.open(100);
  world.cutLanes();
  await world.run(200_000);
  world.isUp = false;
  world.cutLanes();
  await world.run(115_000);
  assert.deepEqual(outcomes(all), ['open']);
  await world.run(15_000);
  assert.deepEqual(outcomes(all).toSorted(), [
    'timeout: the connection to the user was lost, and it was not resumed within 120 s',
    'tunnel-lost: cut; could not resume the connection within 120 s: no route',
  ]);
});

test('idle connections on standby outlast a login that is renewed late', async () => {
  const world = new World();
  const all = world.open(50);
  world.cutLanes();
  await world.run(500);
  world.isLoggedIn = false;
  await world.run(20_000);
  world.isLoggedIn = true;
  await world.run(20_000);
  assert.deepEqual(outcomes(all), ['open']);
  assert.equal(world.attempts, 51);
});

test('with an older agent every connection resumes by itself, those with data first', async () => {
  const world = new World();
  world.knowsStandby = false;
  const all = world.open(200);
  world.cutLanes();
  all[199].user.send('first');
  await world.run(25);
  assert.equal(all[199].node.received, 'first');
  await world.run(2_100);
  assert.equal(world.attempts, 201);
  assert.deepEqual(outcomes(all), ['open']);
});

test('a reset reaches the other end of a connection on standby, after the final data', async () => {
  const world = new World();
  const all = world.open(100);
  world.cutLanes();
  await world.run(20);
  const [silent, talking, left] = all.slice(-3);
  silent.node.crash();
  talking.node.send('last words');
  talking.node.crash();
  left.user.crash();
  await world.run(50);
  assert.deepEqual(
    [silent.user.outcome, talking.user.received, talking.user.outcome, left.node.outcome],
    ['peer-reset: crashed', 'last words', 'peer-reset: crashed', 'peer-reset: crashed'],
  );
  assert.equal(world.attempts, 3);
});

test('an agent that has lost its connections says so in one exchange', async () => {
  const world = new World();
  const all = world.open(600);
  world.table = new ResumableConnections();
  world.cutLanes();
  await world.run(1_000);
  assert.equal(world.attempts, 1);
  assert.ok(all.every(({ user }) => user.outcome?.includes('has no record of this connection')));
});

for (const [cause, end, expected] of [
  ['a withdrawal of access', (world: World) => world.standbyLanes[0].fail('denied', 'revoked'), 'denied: revoked'],
  ['the exit of the client', (world: World) => world.scheduler.close('cancelled', 'exit'), 'cancelled: exit'],
] as const) {
  test(`${cause} resets the connections on standby at both ends`, async () => {
    const world = new World();
    const all = world.open(100);
    world.cutLanes();
    await world.run(20);
    end(world);
    await world.run(1);
    assert.deepEqual(outcomes(all), [expected]);
  });
}

test('a target that cannot be reached does not hold up the others', async () => {
  const world = new World();
  const [failing, working] = [world.open(10, 'unreachable'), world.open(10)];
  world.cutLanes();
  for (const { user } of [...failing, ...working]) user.send('x');
  await world.run(2_000);
  assert.ok(working.every(({ node }) => node.received === 'x'));
  await world.run(125_000);
  assert.deepEqual(outcomes(working), ['open']);
  assert.ok(failing.every(({ user }) => user.outcome?.startsWith('tunnel-lost')));
});

test("a standby channel cannot touch another owner's connection, and is reset by malformed input", async () => {
  const world = new World();
  const [nonce, node, [near, far]] = [randomBytes(16), new Program(), duplexPair()];
  new Connection(world.table.begin(idOf(nonce), 'alice', new Lane(far)), node);
  const [channel, client] = [new AgentStandbyChannel(world.table, 'eve', idOf), new Program()];
  new Connection(client, channel);
  const keep = Buffer.concat([Buffer.of(0, 0, 0, 22, 0x0a, 20, 0x0a, 16), nonce, Buffer.of(0x18, 9)]);
  channel.write([keep]);
  await world.run(1);
  assert.match(client.received, /has no record of this connection/);
  channel.write([Buffer.of(0xff, 0, 0, 0)]);
  assert.match(client.outcome ?? '', /^protocol-error/);
  assert.equal(node.outcome, undefined);
  assert.equal(near.read(), null);
});

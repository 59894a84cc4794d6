import { PassThrough } from 'node:stream';
import { outcomeToWire, openLane } from '@xylem/connection';
import type { DialOutcome, Lane, MutualTlsOptions } from '@xylem/connection';
import { GrpcChannel } from '@xylem/grpc';
import type { MessageStream } from '@xylem/grpc';
import { APP_RULES, RULE_REQUIREMENTS } from '@xylem/policy';
import { eventually } from '@xylem/testkit/eventually';
import { TunnelService } from '@xylem/wire';
import type { carry, tunnel } from '@xylem/wire';
import { DOMAIN } from './credentials.ts';
import type { World, WorldProxy } from './world.ts';

type Answer = NonNullable<tunnel.AttachResponse['kind']>;

/** A dial request that the root proxy sent on a lane. */
export interface ScriptedDial {
  readonly lane: Lane;
  readonly open: carry.Open;
}

/** A leaf agent that a test controls, for simulating behaviour that a real agent never shows. */
export class ScriptedAgent {
  readonly channel: GrpcChannel;
  readonly stream: MessageStream<tunnel.AttachRequest, tunnel.AttachResponse>;
  /** Whether the agent opens the lanes that the root proxy requests. */
  opensLanes = true;
  answersPings = true;
  readonly #options: MutualTlsOptions;
  readonly #heard = new PassThrough({ objectMode: true });
  readonly #answers: AsyncIterator<Answer> = this.#heard[Symbol.asyncIterator]();
  readonly #asked = new PassThrough({ objectMode: true });
  readonly #dials: AsyncIterator<ScriptedDial> = this.#asked[Symbol.asyncIterator]();

  private constructor(channel: GrpcChannel, options: MutualTlsOptions) {
    this.channel = channel;
    this.#options = options;
    this.stream = channel.stream(TunnelService.attach);
    void this.#read();
  }

  async #read(): Promise<void> {
    for await (const { kind } of this.stream) {
      if (kind?.$case === 'ping' && this.answersPings) this.say({ $case: 'pong', value: kind.value });
      if (kind?.$case === 'laneWanted' && this.opensLanes) {
        // Opening the lane fails if the test ends and stops the root proxy while the lane is still connecting.
        const lane = await this.lane().catch(() => undefined);
        if (lane !== undefined) void this.#serve(lane);
      }
      if (kind !== undefined) this.#heard.write(kind);
    }
    this.#heard.end();
    this.#asked.end();
  }

  async #serve(lane: Lane): Promise<void> {
    for (let message = await lane.next(60_000); message?.$case === 'open'; message = await lane.next(60_000)) {
      const done = lane.done();
      this.#asked.write({ lane, open: message.value });
      await done;
    }
  }

  /** Connects to `proxy` without sending a hello. */
  static async open(world: World, proxy: WorldProxy, leaf: string, agent: string): Promise<ScriptedAgent> {
    const tls = await world.credentials.source({ kind: 'agent', leaf, agent });
    const options = { address: `127.0.0.1:${proxy.ports.public}`, tls, serverName: DOMAIN };
    const channel = new GrpcChannel(options);
    await channel.connect();
    return new ScriptedAgent(channel, options);
  }

  /** Attaches to `proxy`, claims leaf cluster `leaf` and offers port 80 of node web. */
  static async attach(
    world: World,
    proxy: WorldProxy,
    leaf: string,
    agent: string,
    changes: Partial<tunnel.AgentHello> = {},
  ): Promise<ScriptedAgent> {
    const scripted = await ScriptedAgent.open(world, proxy, leaf, agent);
    const hello = {
      minVersion: 1,
      maxVersion: 2,
      leaf,
      agent,
      instanceNonce: 'scripted',
      tunnelId: 't1',
      replacesTunnelId: '',
      wantedProxy: '',
      nodes: [{ name: 'web', ports: [80], machine: '' }],
      software: 'test',
      traceparent: '',
      clockMs: 0n,
      capabilities: { names: [RULE_REQUIREMENTS, APP_RULES] },
      ...changes,
    };
    scripted.say({ $case: 'hello', value: hello });
    await scripted.waitToReceive('claimGranted');
    await eventually('the policy is known', () => (proxy.status().policyVersion ?? 0) > 0);
    return scripted;
  }

  say(kind: NonNullable<tunnel.AttachRequest['kind']>): void {
    this.stream.send({ kind });
  }

  /** Resolves with the next message of this kind, skipping others. */
  async waitToReceive<Case extends Answer['$case']>($case: Case): Promise<Extract<Answer, { $case: Case }>> {
    for (;;) {
      const { value, done } = await this.#answers.next();
      if (done === true) throw new Error(`the tunnel ended before ${$case}`);
      if (isCase(value, $case)) return value;
    }
  }

  /** Resolves with the next dial. Rejects if the tunnel closes first. */
  async asked(): Promise<ScriptedDial> {
    const { value, done } = await this.#dials.next();
    if (done === true) throw new Error('the tunnel ended before a dial');
    return value;
  }

  /** Responds to a dial with a failure, and waits for the next dial on its lane. */
  refuses({ lane }: ScriptedDial, outcome: DialOutcome, detail: string): void {
    answer(lane, outcome, detail);
    void this.#serve(lane);
  }

  /** Accepts a dial and returns the connection. */
  connects({ lane }: ScriptedDial): Lane {
    answer(lane, 'connected', '');
    return lane;
  }

  /** Opens a lane. */
  async lane(): Promise<Lane> {
    return (await openLane(this.#options)).lane;
  }
}

function answer(lane: Lane, outcome: DialOutcome, detail: string): void {
  lane.send({ $case: 'outcome', value: { code: outcomeToWire(outcome), detail, via: [] } });
}

function isCase<Case extends Answer['$case']>(kind: Answer, $case: Case): kind is Extract<Answer, { $case: Case }> {
  return kind.$case === $case;
}

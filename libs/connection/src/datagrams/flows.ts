import { Gate } from '@xylem/base';
import { DatagramSide } from './datagram-side.ts';
import type { DatagramPeer } from './datagram-side.ts';

/** When another one comes, the source with the most of them loses the one that was quiet for longest. */
const MOST_FLOWS = 1_024;
/** How long a flow lasts without a datagram. Most are one question and its answer, as of DNS. The others are those of Linux' own connection tracking. */
const QUIET_MS = { unanswered: 30_000, answered: 5_000, talk: 120_000 } as const;

interface Flow {
  readonly side: DatagramSide;
  state: keyof typeof QUIET_MS;
  quiet: NodeJS.Timeout;
  /** Gives its place back. */
  leave: () => void;
}

/** The flows of one UDP socket, by name. */
export class Flows {
  readonly #flows = new Map<string, Flow>();
  readonly #places = new Gate(MOST_FLOWS);

  /**
   * Takes a datagram of the flow with this name.
   *
   * @param name Begins with its source and a space.
   * @param send Answers to it.
   * @param open Told of a new flow, which keeps its first datagrams until it is started.
   */
  receive(name: string, datagram: Buffer, send: DatagramPeer['send'], open: (flow: DatagramSide) => void): void {
    const known = this.#flows.get(name);
    const flow = known ?? this.#make(name, send);
    if (known !== undefined) prolong(known, 'talk');
    flow.leave();
    const [source = ''] = name.split(' ', 1);
    flow.leave = this.#places.enter(source, () => flow.side.fail('other flows took its place'));
    flow.side.receive(datagram);
    if (known === undefined) open(flow.side);
  }

  finish(): void {
    for (const { side } of this.#flows.values()) side.finish();
  }

  close(): void {
    for (const { side } of this.#flows.values()) side.fail('the port was closed');
  }

  #make(name: string, send: DatagramPeer['send']): Flow {
    const side = new DatagramSide({
      send: (datagram) => {
        prolong(flow, flow.state === 'talk' ? 'talk' : 'answered');
        send(datagram);
      },
      closed: () => {
        clearTimeout(flow.quiet);
        flow.leave();
        this.#flows.delete(name);
      },
    });
    const flow: Flow = { side, state: 'unanswered', quiet: endLater(side, 'unanswered'), leave: () => undefined };
    this.#flows.set(name, flow);
    return flow;
  }
}

function prolong(flow: Flow, state: Flow['state']): void {
  clearTimeout(flow.quiet);
  flow.state = state;
  flow.quiet = endLater(flow.side, state);
}

function endLater(side: DatagramSide, state: Flow['state']): NodeJS.Timeout {
  return setTimeout(() => side.finish(), QUIET_MS[state]);
}

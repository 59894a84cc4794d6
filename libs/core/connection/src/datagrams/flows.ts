import { PreAuthLimiter } from '@xylem/base';
import { DatagramEndpoint } from './datagram-endpoint.ts';
import type { DatagramPeer } from './datagram-endpoint.ts';

/** Maximum number of flows. At the limit, the least recently used flow of the source with the most flows is evicted. */
const MAX_FLOWS = 1_024;
/** Idle timeouts. A single exchange, such as a DNS query, expires quickly; the other values match Linux conntrack. */
const IDLE_TIMEOUT_MS = { unanswered: 30_000, answered: 5_000, talk: 120_000 } as const;

interface Flow {
  readonly endpoint: DatagramEndpoint;
  state: keyof typeof IDLE_TIMEOUT_MS;
  quiet: NodeJS.Timeout;
  /** Releases the flow's slot in the limiter. */
  leave: () => void;
}

export class UdpFlowTable {
  readonly #flows = new Map<string, Flow>();
  readonly #places = new PreAuthLimiter(MAX_FLOWS);

  /**
   * Delivers a datagram to the named flow, creating the flow if necessary.
   *
   * @param name Flow key, starting with the source and a space.
   * @param send Sends a reply to the source.
   * @param open Called with a new flow, which queues datagrams until it is started.
   */
  receive(name: string, datagram: Buffer, send: DatagramPeer['send'], open: (flow: DatagramEndpoint) => void): void {
    const known = this.#flows.get(name);
    const flow = known ?? this.#make(name, send);
    if (known !== undefined) prolong(known, 'talk');
    flow.leave();
    const [source = ''] = name.split(' ', 1);
    flow.leave = this.#places.acquire(source, () => flow.endpoint.fail('evicted because there are too many UDP flows'));
    flow.endpoint.receive(datagram);
    if (known === undefined) open(flow.endpoint);
  }

  finish(): void {
    for (const { endpoint } of this.#flows.values()) endpoint.finish();
  }

  close(): void {
    for (const { endpoint } of this.#flows.values()) endpoint.fail('the port was closed');
  }

  #make(name: string, send: DatagramPeer['send']): Flow {
    const endpoint = new DatagramEndpoint({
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
    const flow: Flow = {
      endpoint,
      state: 'unanswered',
      quiet: endLater(endpoint, 'unanswered'),
      leave: () => undefined,
    };
    this.#flows.set(name, flow);
    return flow;
  }
}

function prolong(flow: Flow, state: Flow['state']): void {
  clearTimeout(flow.quiet);
  flow.state = state;
  flow.quiet = endLater(flow.endpoint, state);
}

function endLater(endpoint: DatagramEndpoint, state: Flow['state']): NodeJS.Timeout {
  return setTimeout(() => endpoint.finish(), IDLE_TIMEOUT_MS[state]);
}

import { BoundedMap } from '@xylem/base/bounded-map';
import { isShareSite } from '@xylem/policy';
import type { access } from '@xylem/wire/access';
import type { Tunnel } from './tunnel.ts';

const MINUTE_MS = 60_000;
const MINUTES = 60;
/** Values per minute: bytes up, bytes down, the sum of the round-trip times, and the number of round-trip samples. */
const FIELDS = 4;
/** Maximum number of records, of about 2 KB each. The least recently seen agent is evicted first. */
const MAX_MACHINES = 20_000;

/** The part of a tunnel that the history reads. */
export type ObservedTunnel = Pick<Tunnel, 'roundTripMs'> & {
  readonly hello: Pick<Tunnel['hello'], 'leaf' | 'agent' | 'software' | 'host'>;
  readonly peer: Pick<Tunnel['peer'], 'address'>;
};

interface MachineRecord {
  /** A ring buffer of per-minute values, indexed by the Unix time in minutes. */
  readonly ring: Float32Array;
  /** The latest minute that was written. */
  minute: number;
  seenAtMs: number;
  software: string;
  host: ObservedTunnel['hello']['host'];
  source: string;
}

type MachineFacts = Pick<access.MachineReport, 'samples' | 'seenAtMs' | 'software' | 'host' | 'source'>;

/** Stores each agent's description and its last hour of traffic and latency, even after the agent disconnects. */
export class MachineHistory {
  readonly #records = new BoundedMap<string, MachineRecord>(MAX_MACHINES);
  readonly #unixMs: () => number;

  constructor(unixMs: () => number = Date.now) {
    this.#unixMs = unixMs;
  }

  /** Records that the agent is connected now, with the latest round-trip time of its tunnel. */
  observe(tunnel: ObservedTunnel): void {
    const { hello, peer, roundTripMs } = tunnel;
    if (isShareSite(hello.leaf)) return;
    const record = this.#recordOf(tunnel);
    record.seenAtMs = this.#unixMs();
    record.software = hello.software;
    record.host = hello.host;
    record.source = peer.address;
    if (roundTripMs !== undefined) this.#add(record, [0, 0, roundTripMs, 1]);
  }

  addTraffic(tunnel: ObservedTunnel, upBytes: number, downBytes: number): void {
    if (!isShareSite(tunnel.hello.leaf)) this.#add(this.#recordOf(tunnel), [upBytes, downBytes, 0, 0]);
  }

  /** Returns what is known about an agent. Minutes without a measurement have no sample. */
  read(leaf: string, agent: string): MachineFacts {
    const record = this.#records.peek(`${leaf}/${agent}`);
    if (record === undefined) return { samples: [], seenAtMs: 0n, software: '', host: undefined, source: '' };
    const { ring, seenAtMs, software, host, source } = record;
    const samples: access.MachineSample[] = [];
    for (let minute = Math.max(this.#minute(), record.minute) - MINUTES + 1; minute <= record.minute; minute += 1) {
      const [up = 0, down = 0, sum = 0, count = 0] = ring.subarray(offsetOf(minute), offsetOf(minute) + FIELDS);
      if (up + down + count === 0) continue;
      const roundTripMs = count === 0 ? undefined : sum / count;
      samples.push({ timeMs: BigInt(minute * MINUTE_MS), upBytes: BigInt(up), downBytes: BigInt(down), roundTripMs });
    }
    return { samples, seenAtMs: BigInt(seenAtMs), software, host, source };
  }

  #minute(): number {
    return Math.floor(this.#unixMs() / MINUTE_MS);
  }

  /** Adds values to the current minute. If the clock was set back, they are added to the latest recorded minute. */
  #add(record: MachineRecord, values: readonly number[]): void {
    const { ring } = record;
    const current = this.#minute();
    // A clock that was set back by more than the ring's length would otherwise freeze the history.
    if (Math.abs(current - record.minute) >= MINUTES) {
      ring.fill(0);
      record.minute = current;
    }
    while (record.minute < current) {
      record.minute += 1;
      ring.fill(0, offsetOf(record.minute), offsetOf(record.minute) + FIELDS);
    }
    const offset = offsetOf(record.minute);
    values.forEach((value, field) => (ring[offset + field] = (ring[offset + field] ?? 0) + value));
  }

  #recordOf({ hello: { leaf, agent } }: ObservedTunnel): MachineRecord {
    const key = `${leaf}/${agent}`;
    const record = this.#records.get(key) ?? {
      ring: new Float32Array(MINUTES * FIELDS),
      minute: this.#minute(),
      seenAtMs: 0,
      software: '',
      host: undefined,
      source: '',
    };
    this.#records.set(key, record);
    return record;
  }
}

function offsetOf(minute: number): number {
  return (minute % MINUTES) * FIELDS;
}

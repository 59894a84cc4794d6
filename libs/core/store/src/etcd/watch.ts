import { Client, Metadata } from '@grpc/grpc-js';
import type { ChannelCredentials, ClientDuplexStream, ServiceError } from '@grpc/grpc-js';
import type { Instant } from '@xylem/base';
import { etcd } from '@xylem/wire/etcd';
import type { mvcc } from '@xylem/wire/etcd';
import type { StoreEvent } from '../types.ts';
import type { KeyRange } from '../record-store.ts';
import { clientOptions } from './endpoints.ts';
import type { EtcdEndpoint, EtcdTls } from './endpoints.ts';
import { toStoreEvent } from './translate.ts';

export interface WatchOptions {
  readonly endpoint: EtcdEndpoint;
  readonly credentials: ChannelCredentials;
  readonly tls: EtcdTls | undefined;
  readonly fromRevision: bigint;
  readonly keys: KeyRange;
  readonly now: () => Instant;
  readonly onOpened: () => void;
  /** Called with the events up to `revision`, always in whole revisions. */
  readonly onEvents: (events: readonly StoreEvent[], revision: bigint) => void;
  /** Called exactly once when the watch ends, unless `close` is called first. */
  readonly onEnded: (end: { readonly kind: 'compacted' } | { readonly kind: 'lost'; readonly detail: string }) => void;
}

/** Idle time after which a progress notification is requested. */
const QUIET_MS = 1_000;
/** Idle time after which the store is considered unreachable or frozen. */
const DEAD_MS = 3_000;
const CHECK_MS = 500;

/**
 * Watches a key range on a dedicated connection. The watch ends on any error, and the caller must reconnect. Progress
 * notifications serve only as heartbeats, because etcd before 3.4.25 can send them ahead of events.
 */
export class StoreWatch {
  readonly #options: WatchOptions;
  readonly #client: Client;
  readonly #call: ClientDuplexStream<etcd.WatchRequest, etcd.WatchResponse>;
  readonly #check: NodeJS.Timeout;
  #lastReceivedAt: Instant;
  #lastProbeAt: Instant;
  #checkedAt: Instant;
  /** Events from the fragments of an incomplete response. */
  #parts: mvcc.Event[] = [];
  #ended = false;

  constructor(options: WatchOptions) {
    this.#options = options;
    this.#lastReceivedAt = this.#lastProbeAt = this.#checkedAt = options.now();
    const { endpoint, credentials, tls } = options;
    this.#client = new Client(endpoint.target, credentials, clientOptions(endpoint, tls));
    const metadata = new Metadata();
    // With this header, a member that loses its leader closes the stream instead of leaving it idle.
    metadata.set('hasleader', 'true');
    const { path, requestSerialize, responseDeserialize } = etcd.WatchService.watch;
    this.#call = this.#client.makeBidiStreamRequest(path, requestSerialize, responseDeserialize, metadata);
    this.#call.on('data', (response: etcd.WatchResponse) => this.#received(response));
    this.#call.on('error', (error: ServiceError) => this.#end({ kind: 'lost', detail: error.message }));
    this.#call.on('end', () => this.#end({ kind: 'lost', detail: 'the store ended the watch' }));
    this.#call.write(createRequest(options));
    this.#check = setInterval(() => this.#checkAlive(), CHECK_MS);
  }

  /** Closes the watch without calling `onEnded`. It is safe to call more than once. */
  close(): void {
    this.#ended = true;
    clearInterval(this.#check);
    this.#call.cancel();
    this.#client.close();
  }

  #received(response: etcd.WatchResponse): void {
    if (this.#ended) return;
    this.#lastReceivedAt = this.#options.now();
    if (response.compactRevision !== 0n) return this.#end({ kind: 'compacted' });
    if (response.canceled)
      return this.#end({ kind: 'lost', detail: response.cancelReason || 'the store cancelled the watch' });
    if (response.created) this.#options.onOpened();
    if (response.events.length === 0) return;
    this.#parts.push(...response.events);
    if (response.fragment) return;
    const wanted = this.#parts.filter(({ kv }) => kv !== undefined && kv.modRevision >= this.#options.fromRevision);
    const events = wanted.flatMap((event) => toStoreEvent(event) ?? []);
    this.#parts = [];
    const last = events.at(-1);
    if (last !== undefined)
      this.#options.onEvents(events, last.type === 'put' ? last.kv.modRevision : last.modRevision);
  }

  #checkAlive(): void {
    const now = this.#options.now();
    // The time for which this process did not run is not the store's silence.
    this.#lastReceivedAt = Math.min(now, this.#lastReceivedAt + Math.max(0, now - this.#checkedAt - CHECK_MS));
    this.#checkedAt = now;
    if (now - this.#lastReceivedAt > DEAD_MS)
      return this.#end({ kind: 'lost', detail: `no response from etcd for ${DEAD_MS} ms` });
    if (now - this.#lastReceivedAt < QUIET_MS || now - this.#lastProbeAt < QUIET_MS) return;
    this.#lastProbeAt = now;
    this.#call.write({ requestUnion: { $case: 'progressRequest', value: {} } });
  }

  #end(end: Parameters<WatchOptions['onEnded']>[0]): void {
    if (this.#ended) return;
    this.close();
    this.#options.onEnded(end);
  }
}

function createRequest({ keys, fromRevision }: WatchOptions): etcd.WatchRequest {
  return {
    requestUnion: {
      $case: 'createRequest',
      value: {
        key: Buffer.from(keys.start),
        rangeEnd: Buffer.from(keys.end),
        // Start one revision early, because a watch that starts exactly at the compacted revision would miss that
        // revision's deletions.
        startRevision: fromRevision > 1n ? fromRevision - 1n : fromRevision,
        progressNotify: true,
        filters: [],
        prevKv: false,
        watchId: 0n,
        fragment: true,
      },
    },
  };
}

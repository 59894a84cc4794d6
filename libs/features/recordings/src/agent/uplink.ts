/** Sends the segments of the agent's recordings to whichever root proxy can store them. */
import type { OpenTunnel } from '@xylem/agent/feature';
import { errorMessage } from '@xylem/base';
import { BoundedMap } from '@xylem/base/bounded-map';
import { StatusError } from '@xylem/grpc';
import { TunnelService } from '@xylem/wire';
import type { tunnel as wire } from '@xylem/wire';
import { MAX_BATCH_BYTES, SegmentsRefusedError } from '../index.ts';
import type { SegmentBatch } from '../index.ts';

/** Time allowed for a root proxy to store the segments, counted from the end of their transfer. */
const STORE_MS = 5_000;
/**
 * Bytes of already stored segments to keep in memory. They are resent after a failover, because the previous root proxy
 * may have lost its disk before copying them to the bucket.
 */
const RETAINED_BYTES = 262_144;
/**
 * Interval at which an idle recording sends its last segment again. A root proxy regards a recording as abandoned after
 * some minutes without a segment.
 */
const REPEAT_MS = 60_000;
/**
 * gRPC codes with which a reachable root proxy refuses a recording: INVALID_ARGUMENT, FAILED_PRECONDITION,
 * UNIMPLEMENTED.
 */
const REFUSALS: ReadonlySet<number> = new Set([3, 9, 12]);
/** The gRPC code with which a root proxy returns a pipelined call that it could not put in order. */
const ABORTED = 10;
const MAX_REMEMBERED = 16;
/**
 * Limit for all recordings together. A batch takes one call, or two if it is encrypted, so some of a tunnel's 100
 * concurrent calls are left for other work.
 */
const MAX_PIPELINED_BATCHES = 24;
let pipelinedBatches = 0;

/** The calls that were started before their turn. Each resolves to whether the root proxy has stored its batch. */
interface Pipeline {
  readonly tunnel: OpenTunnel;
  readonly calls: Map<SegmentBatch, Promise<boolean>>;
}

/** Uploads one recording. It keeps using the same root proxy until that root proxy fails. */
export class RecordingUplink {
  readonly #tunnels: () => readonly OpenTunnel[];
  #current: string;
  /** The sequence number of the next segment that each root proxy needs. A restarted root proxy gets a new entry. */
  readonly #acknowledged = new BoundedMap<string, number>(MAX_REMEMBERED);
  readonly #retained: Buffer[] = [];
  #retainedBytes = 0;
  /** The batches that `store` will get next, in order. The recorder's limit on unstored output bounds them. */
  readonly #upcoming = new Set<SegmentBatch>();
  /** Set while the current root proxy accepts pipelined calls and none has failed. */
  #pipeline: Pipeline | undefined;
  #idle: NodeJS.Timeout | undefined;
  #repeating: Promise<void> | undefined;

  /** @param first The root proxy that the session came through. */
  constructor(tunnels: () => readonly OpenTunnel[], first: string) {
    this.#tunnels = tunnels;
    this.#current = first;
  }

  /** Sends a batch without waiting for the earlier ones, if possible. It counts as stored only through `store`. */
  prepare(batch: SegmentBatch): void {
    this.#upcoming.add(batch);
    this.#fillPipeline();
  }

  /** Tries each root proxy once. Rejects with a SegmentsRefusedError if all of them refuse. */
  async store(batch: SegmentBatch): Promise<void> {
    clearInterval(this.#idle);
    this.#upcoming.delete(batch);
    // Wait for any repeated segment in flight. If it arrived after the final segment, it would reopen the recording.
    await this.#repeating;
    await this.#storeAnywhere(batch);
    this.#fillPipeline();
    if (batch.isLast) return;
    const repetition = { ...batch, firstSequence: batch.firstSequence + batch.segments.length, segments: [] };
    this.#idle = setInterval(() => this.#repeat(repetition), REPEAT_MS).unref();
  }

  /** Must be called when the recorder has finished or given up. */
  close(): void {
    clearInterval(this.#idle);
  }

  /**
   * Sends the last segment again. A failure does not close the session, because all of its output is already stored.
   */
  #repeat(batch: SegmentBatch): void {
    this.#repeating ??= this.#storeAnywhere(batch)
      .catch(() => undefined)
      .finally(() => (this.#repeating = undefined));
  }

  async #storeAnywhere(batch: SegmentBatch): Promise<void> {
    const isCurrent = ({ proxy }: OpenTunnel): number => Number(proxy === this.#current);
    const tunnels = this.#tunnels().toSorted((a, b) => isCurrent(b) - isCurrent(a));
    const refusals: string[] = [];
    let failure = 'the agent is not connected to a root proxy';
    for (const tunnel of tunnels) {
      try {
        return await this.#storeAt(tunnel, batch);
      } catch (error) {
        this.#pipeline = undefined;
        if (!(error instanceof StatusError) || !REFUSALS.has(error.code)) failure = errorMessage(error);
        else refusals.push(error.detail);
      }
    }
    throw tunnels.length > 0 && refusals.length === tunnels.length
      ? new SegmentsRefusedError(refusals[0])
      : new Error(failure);
  }

  #fillPipeline(): void {
    if (this.#pipeline === undefined) return;
    const { tunnel, calls } = this.#pipeline;
    for (const batch of this.#upcoming) {
      if (calls.has(batch)) continue;
      // The last batch closes the root proxy's file, which a retry of an earlier batch would open again.
      if (batch.isLast || pipelinedBatches >= MAX_PIPELINED_BATCHES) return;
      pipelinedBatches += 1;
      const call = uploadPipelined(tunnel, batch).finally(() => (pipelinedBatches -= 1));
      // `#storeAt` handles a failure, unless the pipeline has been abandoned by then.
      call.catch(() => undefined);
      calls.set(batch, call);
    }
  }

  async #storeAt(tunnel: OpenTunnel, batch: SegmentBatch): Promise<void> {
    const { header, segments, isLast } = batch;
    const key = keyOf(tunnel);
    const next = batch.firstSequence + segments.length;
    if (this.#pipeline !== undefined && keyOf(this.#pipeline.tunnel) !== key) this.#pipeline = undefined;
    const call = this.#pipeline?.calls.get(batch);
    this.#pipeline?.calls.delete(batch);
    if (call !== undefined && (await call)) this.#acknowledged.set(key, next);
    else {
      // The calls after an aborted one are aborted too.
      if (call !== undefined) this.#pipeline = undefined;
      const left = [...this.#retained, ...segments].slice(-Math.max(1, next - (this.#acknowledged.get(key) ?? 0)));
      while (left.length > 0) {
        const part = { header, firstSequence: next - left.length, segments: left.splice(0, countFitting(left)) };
        const { acceptsPipelining } = await upload(tunnel, { ...part, isLast: isLast && left.length === 0 });
        this.#acknowledged.set(key, next - left.length);
        this.#pipeline = acceptsPipelining ? { calls: new Map(), ...this.#pipeline, tunnel } : undefined;
      }
    }
    this.#current = tunnel.proxy;
    this.#retained.push(...segments);
    for (const { length } of segments) this.#retainedBytes += length;
    while (this.#retainedBytes > RETAINED_BYTES) this.#retainedBytes -= this.#retained.shift()?.length ?? 0;
  }
}

function keyOf({ proxy, incarnation }: OpenTunnel): string {
  return `${proxy} ${incarnation}`;
}

/** Returns how many of the leading segments fit in one message. */
function countFitting(segments: readonly Buffer[]): number {
  let bytes = 0;
  const count = segments.findIndex(({ length }) => (bytes += length) > MAX_BATCH_BYTES);
  return count === -1 ? segments.length : Math.max(1, count);
}

function upload(
  { channel }: OpenTunnel,
  { header, segments, ...part }: SegmentBatch,
  isPipelined?: true,
): Promise<wire.StoreRecordingResponse> {
  const request = { ...header, ...part, segments: [...segments], startedAtMs: BigInt(header.startedAtMs), isPipelined };
  return channel.upload(TunnelService.storeRecording, request, STORE_MS);
}

/** Resolves to false if the root proxy did not get the preceding segments in time. */
async function uploadPipelined(tunnel: OpenTunnel, batch: SegmentBatch): Promise<boolean> {
  const calls: Promise<unknown>[] = [];
  for (const left = [...batch.segments]; left.length > 0;) {
    const firstSequence = batch.firstSequence + batch.segments.length - left.length;
    calls.push(upload(tunnel, { ...batch, firstSequence, segments: left.splice(0, countFitting(left)) }, true));
  }
  try {
    await Promise.all(calls);
    return true;
  } catch (error) {
    if (error instanceof StatusError && error.code === ABORTED) return false;
    throw error;
  }
}

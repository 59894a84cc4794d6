/** Sends the segments of the agent's recordings to whichever root proxy can store them. */
import type { OpenTunnel } from '@xylem/agent/feature';
import { errorMessage } from '@xylem/base';
import { BoundedMap } from '@xylem/base/bounded-map';
import { StatusError } from '@xylem/grpc';
import { TunnelService } from '@xylem/wire';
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
const MAX_REMEMBERED = 16;

/** Uploads one recording. It keeps using the same root proxy until that root proxy fails. */
export class RecordingUplink {
  readonly #tunnels: () => readonly OpenTunnel[];
  #current: string;
  /** The sequence number of the next segment that each root proxy needs. A restarted root proxy gets a new entry. */
  readonly #acknowledged = new BoundedMap<string, number>(MAX_REMEMBERED);
  readonly #retained: Buffer[] = [];
  #retainedBytes = 0;
  #idle: NodeJS.Timeout | undefined;
  #repeating: Promise<void> | undefined;

  /** @param first The root proxy that the session came through. */
  constructor(tunnels: () => readonly OpenTunnel[], first: string) {
    this.#tunnels = tunnels;
    this.#current = first;
  }

  /** Tries each root proxy once. Rejects with a SegmentsRefusedError if all of them refuse. */
  async store(batch: SegmentBatch): Promise<void> {
    clearInterval(this.#idle);
    // Wait for any repeated segment in flight. If it arrived after the final segment, it would reopen the recording.
    await this.#repeating;
    await this.#storeAnywhere(batch);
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
        if (!(error instanceof StatusError) || !REFUSALS.has(error.code)) failure = errorMessage(error);
        else refusals.push(error.detail);
      }
    }
    throw tunnels.length > 0 && refusals.length === tunnels.length
      ? new SegmentsRefusedError(refusals[0])
      : new Error(failure);
  }

  async #storeAt(tunnel: OpenTunnel, batch: SegmentBatch): Promise<void> {
    const { header, segments, isLast } = batch;
    const key = `${tunnel.proxy} ${tunnel.incarnation}`;
    const next = batch.firstSequence + segments.length;
    const left = [...this.#retained, ...segments].slice(-Math.max(1, next - (this.#acknowledged.get(key) ?? 0)));
    while (left.length > 0) {
      const firstSequence = next - left.length;
      let bytes = 0;
      const count = left.findIndex(({ length }) => (bytes += length) > MAX_BATCH_BYTES);
      const part = { firstSequence, segments: left.splice(0, count === -1 ? left.length : Math.max(1, count)) };
      const request = {
        ...header,
        ...part,
        startedAtMs: BigInt(header.startedAtMs),
        isLast: isLast && left.length === 0,
      };
      await tunnel.channel.upload(TunnelService.storeRecording, request, STORE_MS);
      this.#acknowledged.set(key, next - left.length);
    }
    this.#current = tunnel.proxy;
    this.#retained.push(...segments);
    for (const { length } of segments) this.#retainedBytes += length;
    while (this.#retainedBytes > RETAINED_BYTES) this.#retainedBytes -= this.#retained.shift()?.length ?? 0;
  }
}

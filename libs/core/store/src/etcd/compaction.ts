import type { Instant } from '@xylem/base';

/** History is retained for this long, so that an interrupted watch or a paged read can continue. */
const KEEP_MS = 5 * 60_000;
/**
 * Under a high write rate, history is limited to this many revisions (about 4 MiB of identity records), or to one
 * revision per key if that is more. A listing needs its revision until the last page, so a larger store keeps more.
 */
const KEEP_REVISIONS = 5_000n;
/**
 * Compaction reads the whole database, so unless etcd is full, it runs only after this many new revisions or after
 * `KEEP_MS` has passed.
 */
const STEP_REVISIONS = 1_000n;

/** Decides when to compact etcd, and up to which revision. Performs no I/O. */
export class CompactionPlanner {
  /** The revision at the start of the current period of `KEEP_MS`. */
  #sample: { readonly revision: bigint; readonly at: Instant } | undefined;
  /** The newest revision that is older than `KEEP_MS`. */
  #aged = 0n;
  #compacted = 0n;
  #keptRevisions = KEEP_REVISIONS;

  /**
   * The revision to compact to, or undefined when nothing is due.
   *
   * @param isFull Whether etcd is out of space. If so, all history is discarded so that defragmentation frees the most.
   */
  due(revision: bigint, now: Instant, isFull: boolean): bigint | undefined {
    if (this.#sample === undefined || now - this.#sample.at >= KEEP_MS) {
      // The first compaction discards nothing, but shows at once whether etcd allows compaction.
      this.#aged = this.#sample?.revision ?? 1n;
      this.#sample = { revision, at: now };
    }
    if (isFull) return revision > this.#compacted ? revision : undefined;
    const byCount = revision - this.#keptRevisions;
    if (byCount >= this.#compacted + STEP_REVISIONS && byCount > this.#aged) return byCount;
    return this.#aged > this.#compacted ? this.#aged : undefined;
  }

  counted(keys: bigint): void {
    this.#keptRevisions = keys > KEEP_REVISIONS ? keys : KEEP_REVISIONS;
  }

  /** Records that etcd has been compacted up to this revision, by any registry. */
  compacted(revision: bigint): void {
    this.#compacted = revision;
  }
}

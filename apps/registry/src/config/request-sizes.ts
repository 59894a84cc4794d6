/** Limits the size of each request, and the memory that large requests take together. */
import { CountQuota } from '@xylem/base';
import { RegistryRequestError } from '@xylem/operations/errors';
import { DEFAULT_BODY_BYTES } from '@xylem/operations/operation';
import { toStatusError } from '../error-mapping.ts';

export const KIB = 1024;
export const MIB = 1024 * KIB;

/** Large enough for a user with the maximum number of SSH keys and groups. */
export const MAX_USER_BYTES = 256 * KIB;
/** The size limit for stream messages, health checks and reflection requests. */
export const MAX_STREAM_MESSAGE_BYTES = 64 * KIB;
/** The largest request or response, in gRPC as in JSON. It fits a view with the maximum of 100,000 claims. */
export const MAX_MESSAGE_BYTES = 16 * MIB;
const MAX_LARGE_BYTES_PER_ROLE = 32 * MIB;

/**
 * Reserves memory for a body. Throws a StatusError if too much is in use.
 *
 * @param quota The result of `Dispatcher.chooseQuota`.
 */
type ReserveBody = (quota: string, bytes: number) => void;

/**
 * Limits the total memory that large bodies use while they are received, handled or forwarded. A body is large if it
 * exceeds the default size limit.
 */
export class LargeBodyQuota {
  readonly #bytes = new CountQuota(MAX_LARGE_BYTES_PER_ROLE);

  /** Runs `work`. The memory that `work` reserves is released when its promise settles. */
  async during<Result>(work: (reserve: ReserveBody) => Promise<Result>): Promise<Result> {
    const releases: (() => void)[] = [];
    try {
      return await work((quota, bytes) => void releases.push(this.hold(quota, bytes)));
    } finally {
      for (const release of releases) release();
    }
  }

  /** Reserves memory until the returned function is called. */
  hold(quota: string, bytes: number): () => void {
    if (bytes <= DEFAULT_BODY_BYTES.unary) return () => undefined;
    if (this.#bytes.acquire(quota, bytes).kind !== 'refused') return () => this.#bytes.release(quota, bytes);
    const message = 'too many large requests are in progress';
    throw toStatusError(new RegistryRequestError('too-many', message, 'try again', { reason: 'too-many' }));
  }
}

import { CountQuota } from '@xylem/base';
import { RegistryRequestError } from '@xylem/operations/errors';
import { DEFAULT_BODY_BYTES } from '@xylem/operations/operation';
import { toStatusError } from '../error-mapping.ts';

const MAX_LARGE_BYTES_PER_ROLE = 32 * 1024 * 1024;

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

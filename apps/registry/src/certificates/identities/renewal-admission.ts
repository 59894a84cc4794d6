import { RegistryRequestError } from '@xylem/operations/errors';

/** About a second of work for one slow core, so an admitted renewal ends while its client is still waiting. */
const MAX_RENEWALS = 64;

/**
 * Limits the renewals in progress. A CA rotation makes a whole fleet renew at once. Without a limit, all renewals would
 * share the CPU until their clients had given up, and would then be repeated.
 */
export class RenewalAdmission {
  #inProgress = 0;

  /** Rejects with a RegistryRequestError instead of starting `renew`, if too many renewals are in progress. */
  async run<Result>(renew: () => Promise<Result>): Promise<Result> {
    // The reason `busy` would make a client retry at once. Without it, the client backs off.
    if (this.#inProgress === MAX_RENEWALS)
      throw new RegistryRequestError('unavailable', 'too many renewals are in progress', 'try again');
    this.#inProgress += 1;
    try {
      return await renew();
    } finally {
      this.#inProgress -= 1;
    }
  }
}

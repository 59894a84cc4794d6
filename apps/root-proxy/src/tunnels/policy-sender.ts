import { isDeepStrictEqual } from 'node:util';
import { createStatementPatch } from '@xylem/pki/statements';
import { STATEMENT_UPDATES } from '@xylem/policy';
import type { tunnel as wire } from '@xylem/wire';
import { readClaims } from '../auth/statement-claims.ts';
import type { Tunnel } from './tunnel.ts';

/**
 * Caches the patches that encode one revocation list, keyed by the agent's previous list. Most agents can share a
 * patch.
 */
export type ListEncodings = Map<string | undefined, wire.RevocationList>;

/** Sends policies and revocation lists on one tunnel, without the parts that the agent already has. */
export class PolicySender {
  /** Whether the agent reads patches and revocation lists. */
  readonly readsUpdates: boolean;
  readonly #tunnel: Tunnel;
  #policy: string | undefined;
  #list: string | undefined;
  #isRequested = false;

  constructor(tunnel: Tunnel) {
    this.#tunnel = tunnel;
    this.readsUpdates = tunnel.hello.capabilities?.names.includes(STATEMENT_UPDATES) === true;
  }

  get hasSentPolicy(): boolean {
    return this.#policy !== undefined;
  }

  /** Records that the agent asked for its policy, so that the next policy is sent even if nothing has changed. */
  markRequested(): void {
    this.#isRequested = true;
  }

  /**
   * Whether the policy must be sent. An idle metered agent has no dials, so it does not need a policy that was merely
   * renewed. A changed policy is still sent, because it can affect the agent's accounts and detached connections.
   */
  needs(policy: string): boolean {
    const { hello, uses, isDraining } = this.#tunnel;
    if (hello.metered !== true || !this.readsUpdates || this.#policy === undefined || this.#isRequested) return true;
    if (policy === this.#policy) return false;
    return uses > 0 || isDraining || !isDeepStrictEqual(readTerms(policy), readTerms(this.#policy));
  }

  /** Sends the revocation list first if the policy predates it. */
  sendPolicy(policy: string, list: string | undefined): void {
    if (list !== undefined && this.#lacks(list) && predates(policy, list)) this.sendRevocations(list, new Map());
    this.#tunnel.send({ $case: 'leafPolicy', value: encode(this.readsUpdates ? this.#policy : undefined, policy) });
    this.#policy = policy;
    this.#isRequested = false;
  }

  sendRevocations(list: string, encodings: ListEncodings): void {
    if (!this.#lacks(list)) return;
    const value = encodings.getOrInsertComputed(this.#list, () => encode(this.#list, list));
    this.#tunnel.send({ $case: 'revocations', value });
    this.#list = list;
  }

  #lacks(list: string): boolean {
    return this.readsUpdates && list !== this.#list;
  }
}

/** Whether a policy may lack some of a list's revocations. */
export function predates(policy: string, list: string): boolean {
  return Number(readClaims(policy).rev) < Number(readClaims(list).rev);
}

function encode(previous: string | undefined, statement: string): wire.LeafPolicy {
  const patch = previous === undefined ? undefined : createStatementPatch(previous, statement);
  return patch === undefined ? { statement } : { statement: '', patch };
}

/** Returns the policy's claims without the timestamps and revisions, which do not affect access decisions. */
function readTerms(policy: string): object {
  return { ...readClaims(policy), iat: 0, exp: 0, rev: 0, pol: 0 };
}

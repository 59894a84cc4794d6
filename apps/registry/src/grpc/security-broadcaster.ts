import { REVOCATIONS_PREFIX, TRUST_KEY, decodeRevocation, decodeTrust, trustPem } from '@xylem/trust/pki';
import type { registry as wire } from '@xylem/wire/registry';
import { knownPageCertificate } from '../ca/acme-certificates.ts';
import type { BrowserKeys } from '../ca/browser-keys.ts';
import type { Mirror } from '../state/mirror.ts';

/** The part of a `Security` message that says who may do what. */
export type PolicyPart = Pick<wire.Security, 'policyVersion' | 'policy' | 'groups' | 'published'>;

export interface HubOptions {
  readonly mirror: Mirror;
  /** Who may do what, as it is now. */
  readonly policy: () => PolicyPart;
  readonly browserKeys: Pick<BrowserKeys, 'shown'>;
}

/** Tells every root proxy with a session what is trusted, revoked and allowed: after the welcome, and at once after each change. */
export class SecurityHub {
  readonly #options: HubOptions;
  readonly #listeners = new Set<(security: wire.Security) => void>();
  readonly #stop: () => void;
  #last: wire.Security | undefined;

  constructor(options: HubOptions) {
    this.#options = options;
    this.#stop = options.mirror.onChange(() => this.#changed());
  }

  /** Calls back with what is known now, if anything is, and with every change; returns the way to stop. */
  subscribe(listener: (security: wire.Security) => void): () => void {
    const entry = (security: wire.Security): void => listener(security);
    this.#listeners.add(entry);
    if (this.#last !== undefined) entry(this.#last);
    return () => void this.#listeners.delete(entry);
  }

  /** Looks again, because of something that the mirror does not tell. */
  refresh(): void {
    // Before the first list nothing is known, and nothing must not be told as if it were known.
    if (this.#last !== undefined) this.#changed();
  }

  close(): void {
    this.#stop();
    this.#listeners.clear();
  }

  #changed(): void {
    const next = this.#read();
    const last = this.#last;
    // Joins and renewals change the store all the time, and nothing of this.
    if (last !== undefined && sameContent(last, next)) return;
    this.#last = next;
    for (const listener of [...this.#listeners]) listener(next);
  }

  #read(): wire.Security {
    const { mirror, policy, browserKeys } = this.#options;
    const trustText = mirror.get(TRUST_KEY);
    const page = knownPageCertificate(mirror);
    const trust = trustText === undefined ? undefined : decodeTrust(trustText);
    return {
      ...policy(),
      revision: mirror.revision,
      revocations: mirror.under(REVOCATIONS_PREFIX).flatMap((text) => {
        const record = decodeRevocation(text);
        return record === undefined ? [] : [{ ...record, beforeMs: BigInt(record.beforeMs) }];
      }),
      trust: trust === undefined ? '' : trustPem(trust),
      trustGeneration: BigInt(trust?.generation ?? 0),
      pageCertificate: page && { chain: page.cert, key: page.key },
      browserKeys: browserKeys.shown,
    };
  }
}

/** A policy of a megabyte is compared as what it is, not written out first: joins and renewals come by the second. */
function sameContent(a: wire.Security, b: wire.Security): boolean {
  return a.policy === b.policy && contentOf(a) === contentOf(b);
}

function contentOf(security: wire.Security): string {
  const { policyVersion, groups, revocations, trust, trustGeneration } = security;
  const { pageCertificate, browserKeys, published } = security;
  return JSON.stringify([
    String(policyVersion),
    groups,
    revocations.map(({ identity, beforeMs, reason }) => [identity, String(beforeMs), reason]),
    trust,
    String(trustGeneration),
    pageCertificate,
    browserKeys?.keySet,
    published,
  ]);
}

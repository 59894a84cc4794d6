import { isDeepStrictEqual } from 'node:util';
import { errorMessage } from '@xylem/base';
import { derivePlacement, joinStatement, serializeProxyRecords, normaliseProxyRecords } from '@xylem/discovery';
import type { Member, RegistryRunner, SiteList } from '@xylem/discovery';
import { membershipDigest } from '@xylem/pki/statements';
import type { StatementKey, StatementSigner } from '@xylem/pki/statements';
import type { TlsSource } from '@xylem/pki';
import { onClockJump } from '@xylem/platform';
import type { StoreMirror } from '../../store/mirror.ts';
import type { PublicAddresses } from '../addresses/public-addresses.ts';

/** Signs member lists for agents. Each revision is signed once and shared by all root proxies. */
export class MembershipSigner {
  /** Returns the deployment's signed addresses, which are sent with the member list. */
  signAddresses: () => string | undefined = () => undefined;
  readonly #signer: Pick<StatementSigner, 'membership' | 'placement' | 'siteProxies'>;
  readonly #lifetimeMs: number;
  readonly #onProblem: (detail: string) => void;
  #siteLists = new WeakMap<SiteList, string>();
  #last: { readonly revision: bigint; readonly sha256: string; readonly statement: string } | undefined;

  constructor(
    signer: Pick<StatementSigner, 'membership' | 'placement' | 'siteProxies'>,
    lifetimeMs: number,
    onProblem: (detail: string) => void,
  ) {
    this.#signer = signer;
    this.#lifetimeMs = lifetimeMs;
    this.#onProblem = onProblem;
  }

  /** Returns the signed member list, or an empty string if signing fails. Agents then keep their current list. */
  attest(revision: bigint, members: readonly Member[]): string {
    const proxies = normaliseProxyRecords(members.map(({ record }) => record));
    const sha256 = membershipDigest(serializeProxyRecords(proxies));
    const last = this.#last;
    if (last?.sha256 === sha256 && last.revision === revision) {
      return last.statement;
    }
    try {
      const placement = derivePlacement(members);
      const statement = joinStatement({
        statement: this.#signer.membership({ revision, sha256 }, this.#lifetimeMs),
        placementStatement: placement && this.#signer.placement({ revision, ...placement }, this.#lifetimeMs),
        addressStatement: this.signAddresses(),
      });
      this.#last = { revision, sha256, statement };
      return statement;
    } catch (error) {
      this.#onProblem(errorMessage(error));
      return '';
    }
  }

  /** Like `attest`, for the site proxies of one site. */
  attestSiteList(list: SiteList): string {
    try {
      if (!this.#siteLists.has(list)) this.#siteLists.set(list, this.#signer.siteProxies(list, this.#lifetimeMs));
    } catch (error) {
      this.#onProblem(errorMessage(error));
    }
    return this.#siteLists.get(list) ?? '';
  }

  /** Discards the cached statements, so that the next ones are signed with the current key. */
  renewed(): void {
    this.#siteLists = new WeakMap();
    this.#last = undefined;
  }
}

/**
 * Interval at which the member list is signed again. Root proxies cache the last statement, so they still have a recent
 * one if this replica fails.
 */
const ATTEST_INTERVAL_MS = 300_000;

/** Re-signs the member list after a renewal or a clock jump, and every five minutes. Returns a stop function. */
export function startReattesting(
  attestor: MembershipSigner,
  replica: Pick<RegistryRunner, 'attestAgain'>,
  tls: Pick<TlsSource, 'onChange'>,
): () => void {
  const again = (): void => {
    attestor.renewed();
    replica.attestAgain();
  };
  const stop = tls.onChange(again);
  const stopWatchingClock = onClockJump(again);
  const timer = setInterval(again, ATTEST_INTERVAL_MS).unref();
  return () => {
    stop();
    stopWatchingClock();
    clearInterval(timer);
  };
}

export interface AddressSource {
  readonly addresses: PublicAddresses;
  readonly mirror: StoreMirror;
  readonly signer: StatementSigner;
  readonly issuer: () => StatementKey;
}

const DAY_MS = 86_400_000;

/**
 * Sends the deployment's addresses with the member list. Every new signature is sent to all agents at once, so an
 * unchanged address list is signed again only once a day, after a key change, or if the clock is set back past the last
 * signing. Returns a stop function.
 */
export function announceAddresses(
  attestor: MembershipSigner,
  replica: Pick<RegistryRunner, 'attestAgain'>,
  { addresses, mirror, signer, issuer }: AddressSource,
): () => void {
  let list = addresses.mirrored;
  let signed: { readonly by: StatementKey; readonly atMs: number; readonly text: string } | undefined;
  attestor.signAddresses = () => {
    if (list.current.length === 0) return undefined;
    const [by, atMs] = [issuer(), Date.now()];
    const isSameKey = signed?.by.signingKey.equals(by.signingKey) === true && signed.by.x5c?.[0] === by.x5c?.[0];
    if (signed === undefined || !isSameKey || atMs < signed.atMs || atMs > signed.atMs + DAY_MS)
      signed = { by, atMs, text: signer.addresses(list) };
    return signed.text;
  };
  return mirror.onChange(() => {
    if (isDeepStrictEqual(addresses.mirrored, list)) return;
    list = addresses.mirrored;
    signed = undefined;
    attestor.renewed();
    replica.attestAgain();
  });
}

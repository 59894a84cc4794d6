import { serializeProxyRecords, normaliseProxyRecords } from '@xylem/discovery';
import type { ProxyRecord, MembershipSnapshot, SiteList } from '@xylem/discovery';
import { membershipDigest } from '@xylem/pki/statements';
import type { StatementVerifier } from '@xylem/pki/statements';
import { tunnel } from '@xylem/wire';
import { backoffMs, isIncarnation, isProxyId } from '@xylem/base';

/** Parses gossip, then verifies that a registry signed exactly this member list at this revision. */
export async function verifyGossip(
  verifier: Pick<StatementVerifier, 'membership' | 'placement'>,
  request: tunnel.DiscoveryRequest,
): Promise<GossipReading> {
  const reading = readGossip(request);
  if (reading.kind !== 'gossip') return reading;
  const { revision, proxies } = reading.snapshot;
  const verdict = await verifier.membership(request.statement);
  if (verdict.kind === 'refused') return refused(`cannot verify the signed list of root proxies: ${verdict.detail}`);
  const { revision: signed, sha256 } = verdict.content;
  if (signed !== revision)
    return refused("the registry's signature is for a different revision of the root proxy list");
  if (membershipDigest(serializeProxyRecords(normaliseProxyRecords(proxies))) !== sha256)
    return refused("the registry's signature is for a different list of root proxies");
  if (request.placementStatement === undefined) return reading;
  const placed = await verifier.placement(request.placementStatement);
  if (placed.kind === 'refused') return refused(`cannot verify the number of tunnels per agent: ${placed.detail}`);
  const { revision: placedAt, ...placement } = placed.content;
  if (placedAt !== revision)
    return refused('the number of tunnels per agent was signed for a different revision of the root proxy list');
  return { kind: 'gossip', snapshot: { revision, proxies, placement } };
}

/**
 * Verifies that a registry signed a list of site proxies for this site. Without the signature, a root proxy could make the
 * agent connect to any address in its network. Returns an error message if the list is invalid.
 */
export async function verifySiteList(
  verifier: Pick<StatementVerifier, 'siteProxies'>,
  statement: string,
  leaf: string,
): Promise<SiteList | string> {
  const verdict = await verifier.siteProxies(statement);
  if (verdict.kind === 'refused') return `cannot verify the signed list of site proxies: ${verdict.detail}`;
  // Discovery validates the names and numbers.
  return verdict.content.site === leaf ? (verdict.content as SiteList) : 'the list of site proxies is for another site';
}

function refused(detail: string): GossipReading {
  return { kind: 'malformed', detail };
}

const { ProxyState } = tunnel;

type GossipReading =
  | { readonly kind: 'gossip'; readonly snapshot: MembershipSnapshot }
  /** The sender violated the protocol, and the message must be ignored. */
  | { readonly kind: 'malformed'; readonly detail: string };

/** Parses a discovery request. One invalid record invalidates the whole message, because a snapshot must be exact. */
export function readGossip({ revision, proxies }: tunnel.DiscoveryRequest): GossipReading {
  const records = readRecords(proxies);
  if (typeof records === 'string') return { kind: 'malformed', detail: records };
  return { kind: 'gossip', snapshot: { revision, proxies: records } };
}

/** Parses the root proxy records. Returns an error message for the first malformed one. */
function readRecords(proxies: readonly tunnel.ProxyInfo[]): ProxyRecord[] | string {
  const records: ProxyRecord[] = [];
  for (const { id, incarnation, state } of proxies) {
    if (!isProxyId(id) || !isIncarnation(incarnation))
      return 'the root proxy list contains an invalid ID or registration number';
    if (state !== ProxyState.PROXY_STATE_READY && state !== ProxyState.PROXY_STATE_DRAINING) {
      return `root proxy ${id} has an unknown state`;
    }
    records.push({ id, incarnation, state: state === ProxyState.PROXY_STATE_READY ? 'ready' : 'draining' });
  }
  return records;
}

/** How long a tunnel's statements are ignored after an invalid one. Verifying each signature costs 0.1 ms. */
const PAUSE = { minMs: 1_000, maxMs: 60_000 } as const;

/**
 * Exponential backoff for a tunnel that delivered an invalid statement. The tunnel's statements are ignored during the
 * backoff, so a malicious root proxy cannot waste the agent's CPU time on signature checks. The tunnel stays open for
 * its users' connections.
 */
export class VerificationBackoff {
  #refusals = 0;
  #until = 0;

  /** Reports whether statements should be ignored at `now`, in monotonic milliseconds. */
  ignores(now: number): boolean {
    return now < this.#until;
  }

  refused(now: number): void {
    this.#until = now + backoffMs(this.#refusals, PAUSE);
    this.#refusals += 1;
  }

  accepted(): void {
    this.#refusals = 0;
  }
}

import { isName, isProxyId } from '@xylem/base';
import type { AgentId, FencingToken, Incarnation, InstanceNonce, LeafId, ProxyId } from '@xylem/base';
import { joinStatement } from '@xylem/discovery';
import type {
  ClaimResponse,
  ClaimKey,
  RecordedClaim,
  Member,
  MemberClaim,
  ProxyRecord,
  SessionReply,
  SiteList,
  RegistryRefusal,
  MembershipAndClaims,
  ViewDelta,
} from '@xylem/discovery';
import { tunnel } from '@xylem/wire';
import { registry as wire } from '@xylem/wire/registry';

const { AcquireCode, RefusalCode, ReleaseCode } = wire;

const REFUSALS: ReadonlyMap<wire.RefusalCode, RegistryRefusal> = new Map([
  [RefusalCode.REFUSAL_CODE_VERSION, 'version'],
  [RefusalCode.REFUSAL_CODE_DUPLICATE_ID, 'duplicate-id'],
  [RefusalCode.REFUSAL_CODE_INVALID, 'invalid'],
  [RefusalCode.REFUSAL_CODE_DENIED, 'denied'],
  [RefusalCode.REFUSAL_CODE_STORE_UNAVAILABLE, 'store-unavailable'],
  [RefusalCode.REFUSAL_CODE_SHUTDOWN, 'shutdown'],
]);

/**
 * Converts a registry message for the state machines, dropping entries with invalid names. Returns undefined for
 * unknown message types.
 */
export function parseSessionReply(kind: wire.SessionResponse['kind']): SessionReply | undefined {
  switch (kind?.$case) {
    case 'acquireResult':
      return acquired(kind.value);
    case 'releaseResult':
      return released(kind.value);
    case 'welcome': {
      const { registry, incarnation, leaseTtlMs, heartbeatIntervalMs } = kind.value;
      return { type: 'welcomed', registry, incarnation: incarnation as Incarnation, leaseTtlMs, heartbeatIntervalMs };
    }
    case 'refused':
      return { type: 'refused', code: REFUSALS.get(kind.value.code) ?? 'invalid', detail: kind.value.detail };
    case 'heartbeatAck':
      return { type: 'heartbeatAcked', sequence: kind.value.sequence };
    case 'evicted':
      return { type: 'evicted', detail: kind.value.detail };
    case 'view':
      return { type: 'viewReceived', view: viewOf(kind.value) };
    case 'viewDelta':
      return { type: 'viewDeltaReceived', delta: deltaOf(kind.value) };
    case 'siteLists':
      return { type: 'siteListsReceived', lists: kind.value.lists.map(siteListOf) };
    case 'drainResult':
      return { type: 'drainAnswered', recorded: kind.value.recorded };
    case 'left':
      return { type: 'left' };
    default:
      return undefined;
  }
}

function acquired({ request, code, token, holder }: wire.AcquireResult): ClaimResponse {
  const number = Number(request);
  switch (code) {
    case AcquireCode.ACQUIRE_CODE_GRANTED:
      return { type: 'claimRecorded', request: number, token: token as FencingToken };
    case AcquireCode.ACQUIRE_CODE_HELD:
      return { type: 'claimRefused', request: number, cause: 'held', holder: recordOf(holder) };
    case AcquireCode.ACQUIRE_CODE_STALE_INCARNATION:
      return { type: 'claimRefused', request: number, cause: 'stale-incarnation', holder: undefined };
    default:
      return { type: 'claimUnknown', request: number };
  }
}

function recordOf(claim: wire.Claim | undefined): RecordedClaim | undefined {
  if (claim === undefined) return undefined;
  const { agent, nonce, incarnation, token } = claim;
  return { agent: agent as AgentId, nonce, incarnation: incarnation as Incarnation, token: token as FencingToken };
}

function released({ request, code }: wire.ReleaseResult): ClaimResponse {
  const done = code === ReleaseCode.RELEASE_CODE_DONE;
  return { type: done ? 'claimReleased' : 'releaseUnknown', request: Number(request) };
}

function viewOf(view: wire.View): MembershipAndClaims {
  return {
    revision: view.revision,
    members: view.members.flatMap(memberOf),
    claims: view.claims.flatMap(claimOf),
    ...signedOf(view),
  };
}

function deltaOf(delta: wire.ViewDelta): ViewDelta {
  return {
    from: delta.from,
    to: delta.to,
    members: delta.members.flatMap(memberOf),
    removedMembers: delta.removedMembers.map((proxy) => proxy as ProxyId),
    claims: delta.claims.flatMap(claimOf),
    removedClaims: delta.removedClaims.map(keyOf),
    ...signedOf(delta),
  };
}

function signedOf(fields: wire.View | wire.ViewDelta): { readonly statement?: string } {
  return fields.statement === '' ? {} : { statement: joinStatement(fields) };
}

function siteListOf({ site, revision, proxies, statement }: wire.SiteList): SiteList {
  const records = proxies.flatMap(({ proxy, address }) => proxyOf(proxy).map((record) => ({ ...record, address })));
  return { site: site as LeafId, revision, proxies: records, statement };
}

function memberOf({ proxy, instanceNonce, site, ...details }: wire.Member): Member[] {
  const names = { instanceNonce: instanceNonce as InstanceNonce, ...(site !== undefined && { site: site as LeafId }) };
  return proxyOf(proxy).map((record) => ({ ...details, ...names, record }));
}

function proxyOf(proxy: tunnel.ProxyInfo | undefined): ProxyRecord[] {
  if (proxy === undefined || !isProxyId(proxy.id)) return [];
  const state = proxy.state === tunnel.ProxyState.PROXY_STATE_DRAINING ? 'draining' : 'ready';
  return [{ id: proxy.id, incarnation: proxy.incarnation as Incarnation, state }];
}

function claimOf(claim: wire.Claim): MemberClaim[] {
  const { leaf, proxy, agent, nonce, incarnation, token } = claim;
  if (!isName(leaf) || !isProxyId(proxy)) return [];
  return [
    {
      ...keyOf({ leaf, proxy }),
      agent: agent as AgentId,
      nonce,
      incarnation: incarnation as Incarnation,
      token: token as FencingToken,
    },
  ];
}

function keyOf({ leaf, proxy }: wire.ClaimKey): ClaimKey {
  return { leaf: leaf as LeafId, proxy: proxy as ProxyId };
}

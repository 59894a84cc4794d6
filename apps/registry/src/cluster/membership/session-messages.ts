import { splitStatement } from '@xylem/discovery';
import type {
  RecordedClaim,
  Member,
  RegistryRefusal,
  MembershipAndClaims,
  ViewDelta,
  SessionReply,
  SessionRequest,
  SiteList,
  ProxyRecord,
} from '@xylem/discovery';
import { tunnel } from '@xylem/wire';
import { registry } from '@xylem/wire/registry';

/* Converts between xylem.registry.v1 messages and the protocol core's types. */

/** Returns undefined if the message kind is unknown, or if the request number is too large to echo in the response. */
export function requestFromWire({ kind }: registry.SessionRequest): SessionRequest | undefined {
  if (kind !== undefined && 'request' in kind.value && kind.value.request > Number.MAX_SAFE_INTEGER) return undefined;
  switch (kind?.$case) {
    case 'hello':
      return { type: 'hello', ...kind.value };
    case 'heartbeat':
      return { type: 'heartbeat', sequence: kind.value.sequence };
    case 'acquire':
      return { type: 'recordClaim', ...kind.value, request: Number(kind.value.request) };
    case 'release':
      return { type: 'releaseClaim', ...kind.value, request: Number(kind.value.request) };
    case 'drain':
      return { type: 'drain' };
    case 'leave':
      return { type: 'leave' };
    case 'confirmed':
    case undefined:
      return undefined;
  }
}

/** Response fields that do not come from the protocol core. */
export interface SessionResponseExtras {
  /** The signed member list that results from a view or delta, or an empty string if there is none. */
  readonly statement: string;
  readonly attestSiteList: (list: SiteList) => string;
  /** The enrolment port, or 0 if enrolment is disabled. */
  readonly enrolPort: number;
  /** The trace context of the change that a delta announces. */
  readonly traceparent?: string | undefined;
}

export function replyToWire(reply: SessionReply, additions: SessionResponseExtras): registry.SessionResponse {
  return { kind: encodeReply(reply, additions) };
}

const { AcquireCode, RefusalCode, ReleaseCode } = registry;

const REFUSALS: Readonly<Record<RegistryRefusal, registry.RefusalCode>> = {
  version: RefusalCode.REFUSAL_CODE_VERSION,
  'duplicate-id': RefusalCode.REFUSAL_CODE_DUPLICATE_ID,
  invalid: RefusalCode.REFUSAL_CODE_INVALID,
  denied: RefusalCode.REFUSAL_CODE_DENIED,
  'store-unavailable': RefusalCode.REFUSAL_CODE_STORE_UNAVAILABLE,
  shutdown: RefusalCode.REFUSAL_CODE_SHUTDOWN,
};

function encodeReply(
  reply: SessionReply,
  { statement, enrolPort, traceparent, attestSiteList }: SessionResponseExtras,
): NonNullable<registry.SessionResponse['kind']> {
  switch (reply.type) {
    case 'welcomed':
      return { $case: 'welcome', value: { version: 1, ...reply, enrolPort } };
    case 'refused':
      return { $case: 'refused', value: { code: REFUSALS[reply.code], detail: reply.detail } };
    case 'heartbeatAcked':
      return { $case: 'heartbeatAck', value: { sequence: reply.sequence } };
    case 'viewReceived':
      return { $case: 'view', value: viewToWire(reply.view, statement) };
    case 'viewDeltaReceived':
      return { $case: 'viewDelta', value: { ...deltaToWire(reply.delta, statement), traceparent } };
    case 'siteListsReceived':
      return {
        $case: 'siteLists',
        value: { lists: reply.lists.map((list) => siteListToWire(list, attestSiteList(list))) },
      };
    case 'evicted':
      return { $case: 'evicted', value: { detail: reply.detail } };
    case 'drainAnswered':
      return { $case: 'drainResult', value: { recorded: reply.recorded } };
    case 'left':
      return { $case: 'left', value: {} };
    case 'claimRecorded':
      return acquired(reply.request, AcquireCode.ACQUIRE_CODE_GRANTED, { token: reply.token });
    case 'claimRefused':
      return reply.cause === 'held'
        ? acquired(reply.request, AcquireCode.ACQUIRE_CODE_HELD, { holder: reply.holder })
        : acquired(reply.request, AcquireCode.ACQUIRE_CODE_STALE_INCARNATION, {});
    case 'claimUnknown':
      return acquired(reply.request, AcquireCode.ACQUIRE_CODE_UNAVAILABLE, {});
    case 'claimReleased':
      return released(reply.request, ReleaseCode.RELEASE_CODE_DONE);
    case 'releaseUnknown':
      return released(reply.request, ReleaseCode.RELEASE_CODE_UNAVAILABLE);
  }
}

function acquired(
  request: number,
  code: registry.AcquireCode,
  { token = 0n, holder }: { readonly token?: bigint; readonly holder?: RecordedClaim | undefined },
): NonNullable<registry.SessionResponse['kind']> {
  const claim = holder && { leaf: '', proxy: '', ...holder };
  return { $case: 'acquireResult', value: { request: BigInt(request), code, token, holder: claim } };
}

function released(request: number, code: registry.ReleaseCode): NonNullable<registry.SessionResponse['kind']> {
  return { $case: 'releaseResult', value: { request: BigInt(request), code } };
}

function viewToWire({ revision, members, claims }: MembershipAndClaims, statement: string): registry.View {
  return { revision, members: members.map(memberToWire), claims: [...claims], ...splitStatement(statement) };
}

function deltaToWire(delta: ViewDelta, statement: string): registry.ViewDelta {
  return {
    from: delta.from,
    to: delta.to,
    members: delta.members.map(memberToWire),
    removedMembers: [...delta.removedMembers],
    claims: [...delta.claims],
    removedClaims: [...delta.removedClaims],
    ...splitStatement(statement),
  };
}

function siteListToWire({ site, revision, proxies }: SiteList, statement: string): registry.SiteList {
  return {
    site,
    revision,
    statement,
    proxies: proxies.map((each) => ({ proxy: recordToWire(each), address: each.address })),
  };
}

function memberToWire({ record, ...member }: Member): registry.Member {
  return { ...member, proxy: recordToWire(record) };
}

function recordToWire({ id, incarnation, state }: ProxyRecord): tunnel.ProxyInfo {
  const { PROXY_STATE_DRAINING, PROXY_STATE_READY } = tunnel.ProxyState;
  return { id, incarnation, state: state === 'draining' ? PROXY_STATE_DRAINING : PROXY_STATE_READY };
}

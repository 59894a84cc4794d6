import { isName, isProxyName } from '@xylem/base';
import type { AgentId, InstanceNonce, LeafId, ProxyId } from '@xylem/base';
import type { ClaimKey } from '../proxy/registry-types.ts';

/** Who attends a root proxy: one session of one replica. */
export interface Attendance {
  readonly registry: string;
  /** Random, made when the replica's process started. */
  readonly boot: string;
  /** The replica's name of the session. */
  readonly session: string;
  /** The root proxy's address as the replica's socket saw it. */
  readonly address: string;
  /** When the session began, for people. */
  readonly since: string;
}

/** Value of a member key: what a root proxy says of itself, and who attends it. */
export interface MemberRecord {
  readonly nonce: InstanceNonce;
  readonly peerAddress: string;
  readonly tunnelAddress: string;
  readonly software: string;
  readonly draining: boolean;
  /** Absent while there is no session. */
  readonly attendance?: Attendance | undefined;
}

/** Value of a claim key. */
export interface ClaimRecord {
  readonly agent: AgentId;
  /** Unique to one grant: decides whose a claim is after an unknown outcome. */
  readonly nonce: string;
  /** Incarnation of the root proxy that granted it. */
  readonly incarnation: bigint;
}

/** Records are JSON so that `etcdctl get --prefix /xylem` reads well. 64-bit numbers are text, as in protobuf's JSON. */
export function encodeRecord(record: MemberRecord | ClaimRecord): string {
  return JSON.stringify(record, (_key, value: unknown) => (typeof value === 'bigint' ? value.toString() : value));
}

/** undefined for anything that is not a member record; unknown fields are passed over, for newer replicas. */
export function decodeMember(text: string): MemberRecord | undefined {
  const fields = decodeObject(text);
  const texts = textsOf(fields, ['nonce', 'peerAddress', 'tunnelAddress', 'software']);
  const { draining } = fields;
  if (texts === undefined || typeof draining !== 'boolean') return undefined;
  if (!isInstanceNonce(texts.nonce)) return undefined;
  const attendance = textsOf(fields['attendance'], ['registry', 'boot', 'session', 'address', 'since']);
  return { ...texts, nonce: texts.nonce as InstanceNonce, draining, attendance };
}

export function decodeClaim(text: string): ClaimRecord | undefined {
  const texts = textsOf(decodeObject(text), ['agent', 'nonce', 'incarnation']);
  if (texts === undefined || !isName(texts.agent) || !/^[0-9]{1,20}$/.test(texts.incarnation)) return undefined;
  return { agent: texts.agent as AgentId, nonce: texts.nonce, incarnation: BigInt(texts.incarnation) };
}

type Fields = Readonly<Record<string, unknown>>;

function decodeObject(text: string): Fields {
  try {
    const value: unknown = JSON.parse(text);
    return isFields(value) ? value : {};
  } catch {
    return {};
  }
}

function isFields(value: unknown): value is Fields {
  return typeof value === 'object' && value !== null;
}

/** These fields of an object; undefined unless each is there and text. */
function textsOf<Name extends string>(value: unknown, names: readonly Name[]): Record<Name, string> | undefined {
  if (!isFields(value) || names.some((name) => typeof value[name] !== 'string')) return undefined;
  return Object.fromEntries(names.map((name) => [name, value[name]])) as Record<Name, string>;
}

/** Everything the registry keeps of root proxies and claims lives under this prefix; one watch covers it, so all of it has one order. */
export const PREFIX = '/xylem/v1/';
/** First key after the prefix. */
export const PREFIX_END = '/xylem/v10';

export function memberKey(proxy: string): string {
  return `${PREFIX}proxies/${proxy}`;
}

export function claimKey({ leaf, proxy }: ClaimKey): string {
  return `${PREFIX}claims/${leaf}/${proxy}`;
}

export type ParsedKey =
  | { readonly kind: 'member'; readonly proxy: ProxyId }
  | { readonly kind: 'claim'; readonly claim: ClaimKey }
  /** Somebody else's key under our prefix. */
  | { readonly kind: 'foreign' };

export function parseKey(key: string): ParsedKey {
  const [area, ...names] = key.startsWith(PREFIX) ? key.slice(PREFIX.length).split('/') : [];
  if (area === 'proxies') {
    const [proxy = '', ...rest] = names;
    if (isProxyName(proxy) && rest.length === 0) return { kind: 'member', proxy: proxy as ProxyId };
  } else if (area === 'claims') {
    const [leaf = '', proxy = '', ...rest] = names;
    if (isName(leaf) && isProxyName(proxy) && rest.length === 0)
      return { kind: 'claim', claim: { leaf: leaf as LeafId, proxy: proxy as ProxyId } };
  }
  return { kind: 'foreign' };
}

const NONCE = /^[A-Za-z0-9._:-]{1,64}$/;

export function isInstanceNonce(text: string): boolean {
  return NONCE.test(text);
}

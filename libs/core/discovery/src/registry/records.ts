import { isName, isProxyName, parseJson } from '@xylem/base';
import type { AgentId, InstanceNonce, LeafId, ProxyId } from '@xylem/base';
import type { MemberPlacement } from '../shared/placement.ts';
import type { ClaimKey } from '../proxy/registry-types.ts';

/** Identifies the registry replica and session that currently serve a root proxy. */
export interface SessionRecord {
  readonly registry: string;
  /** Random ID generated when the replica's process started. */
  readonly boot: string;
  /** Session ID within the replica. */
  readonly session: string;
  /** Remote address of the root proxy's connection. */
  readonly address: string;
  /** Start time of the session, for display. */
  readonly since: string;
}

/** Value of a member key: a root proxy's self-reported details and its current session. */
export interface MemberRecord extends MemberPlacement {
  readonly nonce: InstanceNonce;
  readonly peerAddress: string;
  readonly tunnelAddress: string;
  readonly software: string;
  readonly draining: boolean;
  /** The leaf cluster of a site proxy. */
  readonly site?: LeafId | undefined;
  /** Absent while there is no session. */
  readonly attendance?: SessionRecord | undefined;
}

/** Value of a claim key. */
export interface ClaimRecord {
  readonly agent: AgentId;
  /** Unique ID of the grant. It identifies the writer after a write with an unknown outcome. */
  readonly nonce: string;
  /** Incarnation of the root proxy that granted the claim. */
  readonly incarnation: bigint;
}

/** Encodes a record as JSON, so that it is readable in etcdctl. 64-bit integers are strings, as in protobuf JSON. */
export function encodeMembershipRecord(record: MemberRecord | ClaimRecord): string {
  return JSON.stringify(record, (_key, value: unknown) => (typeof value === 'bigint' ? value.toString() : value));
}

/** Decodes a member record, or returns undefined if it is invalid. Unknown fields from newer replicas are ignored. */
export function decodeMember(text: string): MemberRecord | undefined {
  const fields = decodeObject(text);
  const texts = pickStrings(fields, ['nonce', 'peerAddress', 'tunnelAddress', 'software']);
  const { draining, site } = fields;
  if (texts === undefined || typeof draining !== 'boolean') return undefined;
  if (!isInstanceNonce(texts.nonce)) return undefined;
  const attendance = pickStrings(fields['attendance'], ['registry', 'boot', 'session', 'address', 'since']);
  const bound = typeof site === 'string' && isName(site) && { site: site as LeafId };
  return { ...texts, nonce: texts.nonce as InstanceNonce, draining, attendance, ...bound, ...pickPlacement(fields) };
}

/** Returns those placement fields that are present and valid. */
export function pickPlacement({
  zone,
  tunnelsPerAgent,
}: { readonly [Key in keyof MemberPlacement]?: unknown }): MemberPlacement {
  const isCount = typeof tunnelsPerAgent === 'number' && Number.isInteger(tunnelsPerAgent) && tunnelsPerAgent > 0;
  return { ...(typeof zone === 'string' && { zone }), ...(isCount && { tunnelsPerAgent }) };
}

export function decodeClaim(text: string): ClaimRecord | undefined {
  const texts = pickStrings(decodeObject(text), ['agent', 'nonce', 'incarnation']);
  if (texts === undefined || !isName(texts.agent) || !/^[0-9]{1,20}$/.test(texts.incarnation)) return undefined;
  return { agent: texts.agent as AgentId, nonce: texts.nonce, incarnation: BigInt(texts.incarnation) };
}

type Fields = Readonly<Record<string, unknown>>;

function decodeObject(text: string): Fields {
  const value = parseJson(text);
  return isFields(value) ? value : {};
}

function isFields(value: unknown): value is Fields {
  return typeof value === 'object' && value !== null;
}

/** Returns the named fields of an object, or undefined unless all of them are strings. */
function pickStrings<Name extends string>(value: unknown, names: readonly Name[]): Record<Name, string> | undefined {
  if (!isFields(value) || names.some((name) => typeof value[name] !== 'string')) return undefined;
  return Object.fromEntries(names.map((name) => [name, value[name]])) as Record<Name, string>;
}

/** Key prefix of all member and claim records. A single watch covers it, so all changes are totally ordered. */
export const MEMBERSHIP_PREFIX = '/xylem/v1/';
/** First key after the prefix. */
export const MEMBERSHIP_PREFIX_END = '/xylem/v10';

/** Site proxies and their claims have keys of their own. */
export const SITE_PREFIX = `${MEMBERSHIP_PREFIX}site-`;

export function choosePrefix({ site }: { readonly site?: string | undefined }): string {
  return site === undefined ? MEMBERSHIP_PREFIX : SITE_PREFIX;
}

export function memberKey(proxy: string, prefix: string = MEMBERSHIP_PREFIX): string {
  return `${prefix}proxies/${proxy}`;
}

export function claimKey({ leaf, proxy }: ClaimKey, prefix: string = MEMBERSHIP_PREFIX): string {
  return `${prefix}claims/${leaf}/${proxy}`;
}

export type ParsedKey =
  | { readonly kind: 'member'; readonly proxy: ProxyId }
  | { readonly kind: 'claim'; readonly claim: ClaimKey }
  /** An unrecognized key. */
  | { readonly kind: 'foreign' };

export function parseKey(key: string, prefix: string = MEMBERSHIP_PREFIX): ParsedKey {
  const [area, ...names] = key.startsWith(prefix) ? key.slice(prefix.length).split('/') : [];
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

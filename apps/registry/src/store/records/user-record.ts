import { isGroupName, isName, isPort, isUserName } from '@xylem/base';
import * as z from 'zod';
import { jsonDecoder } from '../collection.ts';
import { toPlainUser } from './migration/user-encodings.ts';
import type { PolicyUser } from '@xylem/policy';

/** Every release treats a user record with more publications as invalid. */
export const MAX_PUBLISHED = 32;

/** Placeholder for the password hash until the user has chosen a password. No password matches it. */
export const UNUSABLE_HASH = '!';

const text = z.string();
const instant = z.int().nonnegative();

const passwordHash = z.object({
  /** The salt and the hash are base64-encoded. */
  salt: text.min(1).max(128),
  hash: text.min(1).max(256),
  /** Cost of scrypt (RFC 7914): memory is 128 * N * r bytes. */
  N: z.int().min(1_024).max(1_048_576),
  r: z.int().min(1).max(32),
  p: z.int().min(1).max(16),
});

const external = z.object({
  /** The OpenID provider, and the user's stable identifier at that provider. */
  issuer: text.min(1).max(512),
  subject: text.min(1).max(512),
  /** Groups from the last SSO login. They are valid until `untilMs`, when that login's credentials expire. */
  groups: z.array(text).max(256),
  untilMs: instant,
  /**
   * The entries of `groups` that SCIM has withdrawn since the last SSO login. Like expired groups, they still restrict
   * access but grant none.
   */
  withdrawnGroups: z.array(text).optional(),
  /**
   * Whether `groups` is complete. False if the provider sent no groups claim, so that the user may be in any group.
   * If it is absent, `groups` has only the groups with basic names.
   */
  complete: z.boolean().optional(),
  /** When the user last signed on. If the record lacked it: when this release first saw it. */
  confirmedAtMs: instant.optional(),
  /** The address that the provider had verified at the last SSO login. */
  email: text.optional(),
});

export const passkey = z.object({
  /** WebAuthn credential ID, encoded as base64url. */
  id: text.min(1).max(2_048),
  /** COSE public key, encoded as base64. */
  publicKey: text.min(1).max(4_096),
  /** Signature counter at the time of registration. */
  counter: instant,
  /** Label chosen by the user. */
  name: text.max(64),
  addedAtMs: instant,
});

/** The networks (CIDR) from which clients may connect. */
const sources = z.array(text).min(1).optional();

const publicationKey = z.object({
  name: text.refine(isName),
  /** SHA-256 of the key, in lower-case hex. */
  hash: text.regex(/^[0-9a-f]{64}$/),
  sinceMs: instant,
  expiresAtMs: instant,
  pathPrefix: text.optional(),
  sources,
  /** Whether `hash` is that of a client certificate's public key. */
  isCertificate: z.literal(true).optional(),
  /** Whether this entry makes an app public. It is stored as a key, so that it ends in every way that a key does. */
  isPublic: z.literal(true).optional(),
});

const published = z.object({
  /** The public port (`25565`, `5353/udp`) or host name, or `HOST/USER` for the keys of an app. */
  at: text.min(1).max(100),
  leaf: text.refine(isName),
  node: text.refine(isName),
  port: z.int().refine(isPort),
  sinceMs: instant,
  /** If present, clients must present one of these keys. An empty list admits nobody. */
  keys: z.array(publicationKey).optional(),
  /** For the keys of an app with routes: identifies the routes that the app had when the keys were created. */
  routesDigest: text.optional(),
  /** Whether TLS ends at the node. */
  passthrough: z.literal(true).optional(),
  sources,
  /** When the publication itself ends. */
  untilMs: instant.optional(),
});

const invitation = z.object({
  purpose: z.enum(['invite', 'reset']),
  /** SHA-256 of the link's secret, in lower-case hex. */
  hash: text.regex(/^[0-9a-f]{64}$/),
  expiresAtMs: instant,
});

const userRecord = z.object({
  name: text.refine(isUserName),
  groups: z.array(text.refine(isGroupName)).max(256),
  password: passwordHash.optional(),
  external: external.optional(),
  /** Public keys in `authorized_keys` format, for logins with a standard SSH client. */
  sshKeys: z.array(text.max(2_048)).max(32).default([]),
  /** The base64 part of each SSH key that the user added. These keys are removed if the account may be compromised. */
  selfAddedKeys: z.array(text).optional(),
  /** Additional SSH account names that `{user}` in a policy rule expands to, besides the user's own name. */
  logins: z.array(text.min(1).max(256)).optional(),
  invitation: invitation.optional(),
  /** Set by an administrator, never by the user, because apps link accounts by it. */
  email: text.optional(),
  /** Creation time. The earliest records lack it. */
  createdAtMs: instant.optional(),
  passkeys: z.array(passkey).max(16).default([]),
  published: z.array(published).max(MAX_PUBLISHED).default([]),
  disabled: z.boolean(),
  changedBy: text.max(256),
  changedAtMs: instant,
});

/** A stored scrypt hash and its parameters. It is never sent to clients. */
export type PasswordHash = z.output<typeof passwordHash>;

/** A WebAuthn credential for signing in to the web UI without a password. */
export type Passkey = z.output<typeof passkey>;

/** A service that a user exposes on a public port or host name. */
export type PublicationRecord = z.output<typeof published>;

/** An unused invitation or reset link. */
export type Invitation = z.output<typeof invitation>;

/** A stored user. Timestamps are in Unix milliseconds. */
export type UserRecord = z.output<typeof userRecord>;

/** Publications that expire get a list of their own, which a registry of 0.8 ignores. It would serve them for ever. */
export function encodeUser(record: UserRecord): string {
  const { lasting = [], expiringPublications } = Object.groupBy(record.published, ({ untilMs }) =>
    untilMs === undefined ? 'lasting' : 'expiringPublications',
  );
  return JSON.stringify({ ...record, published: lasting, expiringPublications });
}

export function hasPublicationEnded({ untilMs = Infinity }: PublicationRecord, nowMs: number): boolean {
  return untilMs <= nowMs;
}

/** Decodes a user, ignoring unknown fields. Returns undefined if the value is not a valid user record. */
export const decodeUser = jsonDecoder<UserRecord>(toPlainUser.pipe(userRecord));

/** Returns the SSO groups that have expired or were withdrawn. */
export function listLapsedGroups({ external: signOn }: UserRecord, nowMs: number): readonly string[] {
  if (signOn === undefined) return [];
  return signOn.untilMs <= nowMs ? signOn.groups : (signOn.withdrawnGroups ?? []);
}

/** The result of `getUserGroups` for each record, before and after its sign-on expires. Records are never modified. */
const groupsByRecord = new WeakMap<UserRecord, { current?: readonly string[]; expired?: readonly string[] }>();

/**
 * Returns the user's assigned groups and unexpired SSO groups, sorted. A disabled user has none. The same record gives
 * the same list, so that comparing the lists of many users is quick.
 */
export function getUserGroups(record: UserRecord, nowMs: number): readonly string[] {
  const known = groupsByRecord.getOrInsert(record, {});
  const state = (record.external?.untilMs ?? Infinity) <= nowMs ? 'expired' : 'current';
  return (known[state] ??= listGroups(record, nowMs));
}

function listGroups(record: UserRecord, nowMs: number): readonly string[] {
  if (record.disabled) return [];
  const lapsed = listLapsedGroups(record, nowMs);
  const from = record.external?.groups.filter((group) => !lapsed.includes(group)) ?? [];
  return [...new Set([...record.groups, ...from])].sort();
}

export function getUserEmail(record: UserRecord): string | undefined {
  return record.email ?? record.external?.email;
}

/** The holders of each email address, for each list of users. */
const holdersByList = new WeakMap<readonly UserRecord[], ReadonlyMap<string | undefined, readonly UserRecord[]>>();

/** Returns the user's address, unless another user has it too: many apps link accounts by address. */
export function findOwnEmail(user: UserRecord, all: readonly UserRecord[]): string | undefined {
  const holders = holdersByList.get(all) ?? Map.groupBy(all, (each) => getUserEmail(each)?.toLowerCase());
  holdersByList.set(all, holders);
  const email = getUserEmail(user);
  return email && holders.get(email.toLowerCase())?.some(({ name }) => name !== user.name) ? undefined : email;
}

/** Accepts only ASCII, so that no app can fold two users' addresses into one. */
export function isEmailAddress(value: string): boolean {
  return value.length <= 254 && z.regexes.html5Email.test(value);
}

/** Includes the groups of an expired sign-on, because they return with the user's next login. */
export function toPolicyUser(record: UserRecord): PolicyUser {
  return { name: record.name, groups: getUserGroups(record, 0), disabled: record.disabled };
}

/** Returns the base64-encoded key from an `authorized_keys` line. */
export function extractSshKey(line: string): string {
  return line.split(' ')[1] ?? '';
}

export function hasUsablePassword({ password }: UserRecord): boolean {
  return password !== undefined && password.hash !== UNUSABLE_HASH;
}

/** Current and former policy keywords, which cannot be used as user names. */
export const RESERVED_NAMES: ReadonlySet<string> = new Set(['anonymous', 'everyone']);

/** Whether the user has a credential, or an invitation to choose one. */
export function canSignIn(
  record: UserRecord,
  { hasSingleSignOn, nowMs }: { readonly hasSingleSignOn: boolean; readonly nowMs: number },
): boolean {
  const { password, passkeys, sshKeys } = record;
  if (hasUsablePassword(record) || passkeys.length > 0 || sshKeys.length > 0) return true;
  return (hasSingleSignOn && password === undefined) || (record.invitation?.expiresAtMs ?? 0) > nowMs;
}

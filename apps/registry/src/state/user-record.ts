import {
  escapeUserName,
  isBasicGroupName,
  isGroupName,
  isName,
  isPort,
  isUserName,
  unescapeUserName,
} from '@xylem/base';
import * as z from 'zod';

const ENCODED_GROUP = 'b64:';
/** What fits a format 2 group name once it is encoded. */
export const MAX_ENCODED_GROUP_BYTES = 93;

const text = z.string();
const instant = z.int().nonnegative();

const passwordHash = z.object({
  /** Base64. */
  salt: text.min(1).max(128),
  hash: text.min(1).max(256),
  /** Cost of scrypt (RFC 7914): memory is 128 * N * r bytes. */
  N: z.int().min(1_024).max(1_048_576),
  r: z.int().min(1).max(32),
  p: z.int().min(1).max(16),
});

const external = z.object({
  /** Who answers for the user, and the user's unchanging name there. */
  issuer: text.min(1).max(512),
  subject: text.min(1).max(512),
  /** Groups as of the last login, good until `untilMs`: the end of what was given out at it. */
  groups: z.array(text).max(256),
  untilMs: instant,
  /** Absent if an earlier format recorded the login, which dropped the group names that it did not accept. */
  complete: z.boolean().optional(),
});

export const passkey = z.object({
  /** As the browser names it; base64url. */
  id: text.min(1).max(2_048),
  /** COSE, in base64. */
  publicKey: text.min(1).max(4_096),
  /** How often it had signed when it was added. */
  counter: instant,
  /** For its user. */
  name: text.max(64),
  addedAtMs: instant,
});

const published = z.object({
  /** `25565`, `5353/udp`, or a host name. */
  at: text.min(1).max(100),
  leaf: text.refine(isName),
  node: text.refine(isName),
  port: z.int().refine(isPort),
  sinceMs: instant,
});

const userRecord = z.object({
  name: text.transform(unescapeUserName).refine(isUserName),
  groups: z.array(text.transform(decodeGroup).refine(isGroupName)).max(256),
  password: passwordHash.optional(),
  external: external.optional(),
  /** Lines as in `authorized_keys`, with which the user logs in by plain SSH. */
  sshKeys: z.array(text.max(2_048)).max(32).default([]),
  passkeys: z.array(passkey).max(16).default([]),
  published: z.array(published).max(32).default([]),
  disabled: z.boolean(),
  changedBy: text.max(256),
  changedAtMs: instant,
});

/** How a password is kept. Never leaves the registry. */
export type PasswordHash = z.output<typeof passwordHash>;

/** A key with which the user signs in at the page, without a password. */
export type Passkey = z.output<typeof passkey>;

/** What the user lets people without a client reach. */
export type Published = z.output<typeof published>;

/** What is kept of a user. Instants in milliseconds since 1970. */
export type UserRecord = z.output<typeof userRecord>;

/** Spells names so that a format 2 registry on the same store keeps the record, and the groups that deny rules match. */
export function encodeUser(record: UserRecord): string {
  return JSON.stringify({ ...record, name: escapeUserName(record.name), groups: record.groups.map(encodeGroup) });
}

function encodeGroup(group: string): string {
  return isBasicGroupName(group)
    ? group
    : `${ENCODED_GROUP}${Buffer.from(group).toString('base64').replaceAll('=', '')}`;
}

function decodeGroup(stored: string): string {
  if (!stored.startsWith(ENCODED_GROUP)) return stored;
  const group = Buffer.from(stored.slice(ENCODED_GROUP.length), 'base64').toString();
  return isGroupName(group) && encodeGroup(group) === stored ? group : stored;
}

/** Passes over what it does not know; undefined for a text that is no such record. */
export function decodeUser(value: string): UserRecord | undefined {
  try {
    return userRecord.safeParse(JSON.parse(value)).data;
  } catch {
    return undefined;
  }
}

/** The groups that count now, sorted: those an administrator gave, and those of a single sign-on that still holds. */
export function groupsOf(record: UserRecord, nowMs: number): readonly string[] {
  if (record.disabled) return [];
  const from = record.external === undefined || record.external.untilMs <= nowMs ? [] : record.external.groups;
  return [...new Set([...record.groups, ...from])].sort();
}

/** The key itself, in base64. @param line As in `authorized_keys`. */
export function sshKeyOf(line: string): string {
  return line.split(' ')[1] ?? '';
}

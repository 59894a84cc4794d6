/**
 * The stored records of fleet tokens and of the devices that use them. They have key prefixes of their own, so a
 * registry that predates fleet tokens treats such a token as unknown instead of reading it as a single-use token.
 */
import { AUTHORITY_PREFIX } from '@xylem/pki';
import * as z from 'zod';
import { jsonDecoder } from '../../store/collection.ts';

export const FLEET_TOKENS_PREFIX = `${AUTHORITY_PREFIX}fleet/tokens/`;
export const FLEET_DEVICES_PREFIX = `${AUTHORITY_PREFIX}fleet/devices/`;
const OWNERS_PREFIX = `${AUTHORITY_PREFIX}fleet/owners/`;

/** The schema is strict, so that a token with a restriction from a later release is refused. */
const tokenRecord = z.strictObject({
  /** SHA-256 of the secret, in lower-case hex. */
  hash: z.string(),
  /** The template for the names of leaf clusters, or the name of the shared leaf cluster. */
  leaf: z.string(),
  isShared: z.boolean(),
  maxUses: z.int(),
  uses: z.int(),
  expiresAtMs: z.int(),
  createdBy: z.string(),
  /** Allowed CIDR ranges. An empty list allows any address. */
  sources: z.array(z.string()),
  /** Trusted labels, each written as `key=value`. */
  labels: z.array(z.string()),
  requiresApproval: z.boolean(),
  /** How long a device may be offline before it is removed. 0 disables the removal. */
  ephemeralMs: z.int(),
  /** Marks each device for unattended return. */
  unattendedReturn: z.literal(true).optional(),
});

const deviceRecord = z.object({
  id: z.string(),
  /** The hash of the token that the device presented. */
  token: z.string(),
  /** The fingerprint of the key with which the device asked to join. */
  key: z.string(),
  state: z.enum(['pending', 'approved', 'denied', 'joined']),
  /** The requested names until the device has joined, and the assigned names afterwards. */
  leaf: z.string(),
  agent: z.string(),
  isShared: z.boolean(),
  /** Hashes of hardware IDs. The device reports them itself, so they never grant anything. */
  hardware: z.array(z.string()),
  address: z.string(),
  requestedAtMs: z.int(),
  ephemeralMs: z.int(),
  /** Whether the requested name belongs to a device that reported the same hardware. */
  isReflashed: z.boolean(),
  /** The administrator who allowed the device to replace the holder of its name, or an empty string. */
  replacementBy: z.string(),
});

export type FleetTokenRecord = Readonly<z.output<typeof tokenRecord>>;
export type FleetDeviceRecord = Readonly<z.output<typeof deviceRecord>>;
/** A name that one device holds: a leaf cluster, or an agent name within a shared leaf cluster. */
export type FleetName = Pick<FleetDeviceRecord, 'leaf' | 'agent' | 'isShared'>;

export function fleetTokenKey(hash: string): string {
  return `${FLEET_TOKENS_PREFIX}${hash}`;
}

/**
 * Returns the store key for a token's creation time. It is stored separately, because earlier releases reject token
 * records with unknown fields.
 */
export function fleetTokenCreationKey(hash: string): string {
  return `${AUTHORITY_PREFIX}fleet/token-creations/${hash}`;
}

export function fleetDeviceKey(id: string): string {
  return `${FLEET_DEVICES_PREFIX}${id}`;
}

/**
 * Returns the store key that maps a name to the ID of the device that holds the name. Only one device can create the
 * key.
 */
export function fleetOwnerKey({ leaf, agent, isShared }: FleetName): string {
  return `${OWNERS_PREFIX}${leaf}${isShared ? `/${agent}` : ''}`;
}

export function formatDeviceIdentity({ leaf, agent }: FleetName): string {
  return `leaf/${leaf}/agent/${agent}`;
}

/** Returns the hash prefix that identifies a token in lists and audit events. */
export function fleetTokenFingerprint(hash: string): string {
  return hash.slice(0, 8);
}

export const decodeFleetToken = jsonDecoder<FleetTokenRecord>(tokenRecord);

export const decodeFleetDevice = jsonDecoder<FleetDeviceRecord>(deviceRecord);

/** Tells without decoding a record, which takes far longer, that its device has joined and is not ephemeral. */
export function isPermanentDevice(text: string): boolean {
  return text.includes('"state":"joined"') && text.includes('"ephemeralMs":0,');
}

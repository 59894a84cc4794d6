import { MAX_ROOT_ADDRESSES } from '@xylem/net';
import { AUTHORITY_PREFIX } from '@xylem/pki';
import type { AddressStatement } from '@xylem/pki/statements';
import * as z from 'zod';
import { jsonDecoder } from '../collection.ts';

const addressRecord = z.object({
  revision: z.int(),
  /** The `root` of each registry, by its ID. */
  roots: z.record(z.string(), z.string()),
  announced: z.array(z.string()),
  /** Previous addresses that are still announced as fallbacks, newest first. */
  earlier: z.array(z.string()),
  /** Earlier addresses that are no longer announced, newest first. */
  retired: z.array(z.string()).default([]),
});

export type AddressRecord = z.output<typeof addressRecord>;

export const MAX_RETIRED = 64;
export const ADDRESSES_KEY = `${AUTHORITY_PREFIX}addresses`;
export const ADDRESSES_ID = ADDRESSES_KEY.slice(AUTHORITY_PREFIX.length);
export const NO_ADDRESSES: AddressRecord = { revision: 0, roots: {}, announced: [], earlier: [], retired: [] };

export const decodeAddresses = jsonDecoder(addressRecord);

export function toStatement({ revision, roots, announced, earlier }: AddressRecord = NO_ADDRESSES): AddressStatement {
  const current = new Set([...Object.values(roots), ...announced]);
  const left = [...new Set(earlier)].filter((address) => !current.has(address));
  return { revision, current: [...current], earlier: left.slice(0, MAX_ROOT_ADDRESSES) };
}

/** Adds a retired address to a serialized address record, and returns the record serialized again. */
export function addRetiredAddress(text: string | undefined, address: string): string {
  const record = decodeAddresses(text ?? '') ?? NO_ADDRESSES;
  return JSON.stringify({ ...record, retired: [...new Set([address, ...record.retired])].slice(0, MAX_RETIRED) });
}

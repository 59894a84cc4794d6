/** The stored records of `xylem apply`. */
import { AUTHORITY_PREFIX } from '@xylem/pki';
import * as z from 'zod';
import { jsonDecoder } from '../collection.ts';

export const OWNERS_PREFIX = `${AUTHORITY_PREFIX}resource-owners/`;
export const CLIENT_OWNERS_PREFIX = `${AUTHORITY_PREFIX}openid-client-owners/`;
/** Holds the number of accepted runs. Every run increments it with a compare-and-swap, which serializes the runs. */
export const APPLY_COUNT_KEY = `${AUTHORITY_PREFIX}apply/count`;
/** Exists while a run that needs several transactions is being written. */
export const APPLY_PROGRESS_KEY = `${AUTHORITY_PREFIX}apply/progress`;
/** Journals are large and read once, so they are stored outside the mirrored prefix. */
export const JOURNALS_PREFIX = `${AUTHORITY_PREFIX.slice(0, -'v1/'.length)}apply-journals/v1/`;

const ownerRecord = z.object({
  kind: z.enum(['Policy', 'User', 'ServiceAccount', 'WorkloadRule', 'Labels', 'Publication', 'OpenIdClient']),
  name: z.string(),
  owner: z.string(),
  /** Distinguishes the resource from a later one of the same name, which does not inherit the owner. */
  instance: z.string(),
  /** The values that the file set explicitly, for the fields that have a default. */
  written: z.object({
    disabled: z.boolean().optional(),
    audience: z.string().optional(),
    ttlSeconds: z.int().optional(),
  }),
});

const applyProgress = z.object({
  /** The journal's parts are stored under `JOURNALS_PREFIX`, this ID and their index. */
  journal: z.string(),
  parts: z.int().positive(),
  /** The index of the first change that has not been written. */
  next: z.int().nonnegative(),
  owner: z.string(),
  actor: z.string(),
});

export type OwnerRecord = z.output<typeof ownerRecord>;
export type ResourceKind = OwnerRecord['kind'];
export type ApplyProgress = z.output<typeof applyProgress>;

export const decodeOwner = jsonDecoder(ownerRecord);
export const decodeApplyProgress = jsonDecoder(applyProgress);

export function ownerKey(resourceId: string): string {
  const prefix = resourceId.startsWith('OpenIdClient/') ? CLIENT_OWNERS_PREFIX : OWNERS_PREFIX;
  return `${prefix}${encodeURIComponent(resourceId)}`;
}

/** Identifies a resource. Users and service accounts share one namespace. */
export function getResourceId({ kind, name }: { readonly kind: ResourceKind; readonly name: string }): string {
  return `${kind === 'ServiceAccount' ? 'User' : kind}/${name}`;
}

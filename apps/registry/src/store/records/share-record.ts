import { AUTHORITY_PREFIX } from '@xylem/pki';
import * as z from 'zod';
import { jsonDecoder } from '../collection.ts';

/** Followed by the owner's name, a slash and the host name. */
export const SHARES_PREFIX = `${AUTHORITY_PREFIX}shares/`;

/** The `ended` of a share whose lease has expired. Unlike any other, it lets the same run create the share again. */
export const LAPSED = 'lapsed because it was not renewed';

const shareRecord = z.object({
  host: z.string(),
  /** The site's name is a hash of the run and of everything that decides access, so none of that can change. */
  target: z.object({ leaf: z.string(), node: z.string(), port: z.int() }),
  user: z.string(),
  audience: z.array(z.string()),
  keyHash: z.string().optional(),
  isPublic: z.boolean(),
  /** A hash of the run's ID. */
  run: z.string(),
  startedAtMs: z.int(),
  renewedAtMs: z.int(),
  /** The issue time of the login that last renewed the share. The share ends when that login is revoked. */
  loginAtMs: z.int(),
  /**
   * How the share ended, such as `was ended by alice`. The record then remains for a while, so that its run cannot create
   * it again.
   */
  ended: z.string().optional(),
});

export type ShareRecord = z.output<typeof shareRecord>;
export const decodeShareRecord = jsonDecoder(shareRecord);

import { AUTHORITY_PREFIX } from '@xylem/pki';
import * as z from 'zod';

const entry = z.object({
  version: z.int().positive(),
  setBy: z.string().max(256),
  /** When the version was set, in Unix milliseconds. */
  setAtMs: z.int().nonnegative(),
  /** ID of the stored policy text; see `policyTextKey`. */
  text: z.string().regex(/^[0-9a-f]{32}$/),
});

const policyRecord = z.object({
  ...entry.shape,
  yaml: z.string(),
  /** Earlier versions, the newest first. */
  history: z.array(entry),
});

/** One version of the policy, without its text. */
export type PolicyVersion = z.output<typeof entry>;

/** The active policy, with references to earlier versions. */
export type PolicyRecord = z.output<typeof policyRecord>;

/** Number of earlier versions to retain. */
export const MAX_HISTORY = 20;

/** Policy texts total up to 20 MiB and are rarely read, so they are stored outside the mirrored prefix. */
const TEXTS_PREFIX = `${AUTHORITY_PREFIX.slice(0, -'v1/'.length)}policy-texts/v1/`;

export function policyTextKey(text: string): string {
  return `${TEXTS_PREFIX}${text}`;
}

export function encodePolicyRecord(record: PolicyRecord): string {
  return JSON.stringify(record);
}

/** Returns undefined if the value is not a valid policy record. */
export function decodePolicyRecord(value: string): PolicyRecord | undefined {
  try {
    return policyRecord.safeParse(JSON.parse(value)).data;
  } catch {
    return undefined;
  }
}

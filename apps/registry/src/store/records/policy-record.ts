import { AUTHORITY_PREFIX } from '@xylem/pki';
import { toStoredText } from '@xylem/policy';
import * as z from 'zod';
import { jsonDecoder } from '../collection.ts';
import { withOriginalText } from './migration/policy-rewrites.ts';

/** A login that expired before `atMs` opens the app for at most `ttlMs` from the time when it was issued. */
const signInLimit = z.object({ host: z.string(), atMs: z.int(), ttlMs: z.int() });

export type SignInLimit = z.output<typeof signInLimit>;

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
  signInLimits: z.array(signInLimit).optional(),
});

/** One version of the policy, without its text. */
export type PolicyVersion = z.output<typeof entry>;

/** The active policy, with references to earlier versions. */
export type PolicyRecord = z.output<typeof policyRecord>;

/** Stands for the record of a deployment that has never had a policy. */
export const NO_POLICY_RECORD: PolicyRecord = { version: 0, yaml: '', setBy: '', setAtMs: 0, text: '', history: [] };

export const MAX_HISTORY = 20;

/** Policy texts total up to 20 MiB and are rarely read, so they are stored outside the mirrored prefix. */
const TEXTS_PREFIX = `${AUTHORITY_PREFIX.slice(0, -'v1/'.length)}policy-texts/v1/`;

export function policyTextKey(text: string): string {
  return `${TEXTS_PREFIX}${text}`;
}

export function encodePolicyRecord(record: PolicyRecord): string {
  const { yaml, undo } = toStoredText(record.yaml);
  return JSON.stringify({ ...record, yaml, ...(undo.length > 0 && { laterSyntaxUndo: undo }) });
}

export const decodePolicyRecord = jsonDecoder<PolicyRecord>(withOriginalText.pipe(policyRecord));

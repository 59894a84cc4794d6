import { AUTHORITY_PREFIX } from '@xylem/pki';
import { applyTextEdits, listPortableForms, UNDO_FIELDS } from '@xylem/policy';
import * as z from 'zod';
import { jsonDecoder } from '../collection.ts';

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
  /** A registry of release 0.7 or earlier drops this field when it sets the policy. */
  signInLimits: z.array(signInLimit).optional(),
});

const edits = z.array(z.tuple([z.int().nonnegative(), z.int().nonnegative(), z.string()])).default([]);

/**
 * The stored `yaml` is rewritten to syntax that every release can read. Applying the undo edits in order restores the
 * original text.
 */
const storedRecord = policyRecord.loose().transform((stored, context) => {
  const undos = z.array(edits).safeParse(UNDO_FIELDS.map((field) => stored[field])).data;
  if (undos !== undefined) return { ...policyRecord.parse(stored), yaml: undos.reduce(applyTextEdits, stored.yaml) };
  context.addIssue({ code: 'custom', message: 'invalid undo edits' });
  return z.NEVER;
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
  const forms = listPortableForms(record.yaml);
  const undos = forms.filter(({ undo }) => undo.length > 0).map(({ field, undo }) => [field, undo] as const);
  return JSON.stringify({ ...record, yaml: forms.at(-1)?.yaml, ...Object.fromEntries(undos) });
}

export const decodePolicyRecord = jsonDecoder<PolicyRecord>(storedRecord);

import { AUTHORITY_PREFIX } from '@xylem/pki';
import {
  applyTextEdits,
  toPortablePolicy,
  withoutDatabaseKeys,
  withoutExtendedNameRules,
  withoutPostQuantumRecipients,
  withoutDatabaseAndDelegateKeys,
} from '@xylem/policy';
import * as z from 'zod';
import { jsonDecoder } from '../store/collection.ts';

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

const edits = z.array(z.tuple([z.int().nonnegative(), z.int().nonnegative(), z.string()])).default([]);

/**
 * The stored `yaml` is rewritten to syntax that every release can read. Applying the undo edits in order restores the
 * original text.
 */
const storedRecord = policyRecord
  .extend({ undo: edits, databaseUndo: edits, namesUndo: edits, recipientsUndo: edits, rolesUndo: edits })
  .transform(({ undo, databaseUndo, namesUndo, recipientsUndo, rolesUndo, ...record }) => ({
    ...record,
    yaml: [undo, databaseUndo, namesUndo, recipientsUndo, rolesUndo].reduce(
      (text, each) => applyTextEdits(text, each),
      record.yaml,
    ),
  }));

/** One version of the policy, without its text. */
export type PolicyVersion = z.output<typeof entry>;

/** The active policy, with references to earlier versions. */
export type PolicyRecord = z.output<typeof policyRecord>;

export const MAX_HISTORY = 20;

/** Policy texts total up to 20 MiB and are rarely read, so they are stored outside the mirrored prefix. */
const TEXTS_PREFIX = `${AUTHORITY_PREFIX.slice(0, -'v1/'.length)}policy-texts/v1/`;

export function policyTextKey(text: string): string {
  return `${TEXTS_PREFIX}${text}`;
}

export function encodePolicyRecord(record: PolicyRecord): string {
  const { yaml: withoutRoles, undo: rolesUndo } = withoutDatabaseAndDelegateKeys(record.yaml);
  const { yaml: withoutRecipients, undo: recipientsUndo } = withoutPostQuantumRecipients(withoutRoles);
  const { yaml: withoutNames, undo: namesUndo } = withoutExtendedNameRules(withoutRecipients);
  const { yaml: withoutDatabases, undo: databaseUndo } = withoutDatabaseKeys(withoutNames);
  const { yaml, undo } = toPortablePolicy(withoutDatabases);
  return JSON.stringify({
    ...record,
    yaml,
    ...(undo.length > 0 && { undo }),
    ...(databaseUndo.length > 0 && { databaseUndo }),
    ...(namesUndo.length > 0 && { namesUndo }),
    ...(recipientsUndo.length > 0 && { recipientsUndo }),
    ...(rolesUndo.length > 0 && { rolesUndo }),
  });
}

export const decodePolicyRecord = jsonDecoder<PolicyRecord>(storedRecord);

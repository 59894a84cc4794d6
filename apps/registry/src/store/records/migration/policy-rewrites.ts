/**
 * Releases 0.4 to 0.8 store a policy's text in the syntax of 0.2, with the edits that restore the original. Without
 * those edits app rules match nobody, and record rules deny.
 */
import { applyTextEdits } from '@xylem/policy';
import * as z from 'zod';

/** The stored fields that hold edits, in the order in which to apply them. This release writes only the last. */
const UNDO_FIELDS = [
  'undo',
  'databaseUndo',
  'namesUndo',
  'recipientsUndo',
  'rolesUndo',
  'appsUndo',
  'clientsUndo',
  'laterSyntaxUndo',
];

const edits = z.array(z.tuple([z.int().nonnegative(), z.int().nonnegative(), z.string()])).default([]);

/** Converts a stored policy record to one whose `yaml` is the text that the administrator wrote. */
export const withOriginalText = z.looseObject({ yaml: z.string() }).transform((stored, context): unknown => {
  const undos = z.array(edits).safeParse(UNDO_FIELDS.map((field) => stored[field])).data;
  if (undos !== undefined) return { ...stored, yaml: undos.reduce(applyTextEdits, stored.yaml) };
  context.addIssue({ code: 'custom', message: 'invalid undo edits' });
  return z.NEVER;
});

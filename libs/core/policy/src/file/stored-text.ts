import * as z from 'zod';
import { PolicyDocument } from './document.ts';
import { applyTextEdits } from './text-edits.ts';
import type { TextEdit } from './text-edits.ts';

const withApps = z.object({ apps: z.record(z.string(), z.unknown()) });

/**
 * Removes `plainIdentityHeaders`, and returns the edits that restore it. A registry of 0.8 denies all access if the
 * stored policy has that key, and sends the headers to every app without it.
 */
export function withoutPlainIdentityHeaders(text: string): { readonly yaml: string; readonly undo: TextEdit[] } {
  // Skip parsing if the key cannot occur. A backslash counts too, because escapes can spell any quoted key.
  if (!/plainIdentityHeaders|\\/.test(text)) return { yaml: text, undo: [] };
  const document = new PolicyDocument(text);
  const edits = Object.keys(withApps.safeParse(document.plain()).data?.apps ?? {})
    .flatMap((host): TextEdit[] => {
      const [start, end] = document.findEntryRange(['apps', host], 'plainIdentityHeaders') ?? [];
      if (start === undefined || end === undefined) return [];
      // Also remove the comma after an entry of a flow mapping. Keep the line break at the end of a block scalar, so
      // that the next key starts on its own line.
      const comma = /^(?:\s|#.*\n)*,/.exec(text.slice(end))?.[0] ?? '';
      return [[start, end - start + comma.length, text[end - 1] === '\n' ? '\n' : '']];
    })
    .sort(([a], [b]) => a - b);
  let shift = 0;
  const undo = edits.map(([offset, length, replacement]): TextEdit => {
    const start = offset + shift;
    shift += replacement.length - length;
    return [start, replacement.length, text.slice(offset, offset + length)];
  });
  return { yaml: applyTextEdits(text, edits), undo };
}

/** Replaces `length` UTF-16 code units at `offset` with `text`. */
export type TextEdit = readonly [offset: number, length: number, text: string];

/** @param edits In ascending order, with offsets into the unedited text. */
export function applyTextEdits(text: string, edits: readonly TextEdit[]): string {
  let edited = '';
  let position = 0;
  for (const [offset, length, replacement] of edits) {
    edited += text.slice(position, offset) + replacement;
    position = offset + length;
  }
  return edited + text.slice(position);
}

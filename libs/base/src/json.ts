/** Parses JSON, and returns undefined if the text is not valid. No valid text yields undefined. */
export function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

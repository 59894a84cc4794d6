// Node and browsers both provide TextDecoder. It is declared here because this library is compiled without Node or DOM
// type definitions.
declare const TextDecoder: new (
  encoding: string,
  options: { readonly fatal: boolean },
) => { decode(bytes: Uint8Array): string };

/** A line that is copied along with an example from a web page or a chat. */
export const CODE_FENCE = /^(?:```|~~~)/m;
export const CODE_FENCE_PROBLEM = 'the line is a Markdown code fence; remove both fences, and any text outside them';

/**
 * Thrown when bytes are not text in a supported encoding. The message is a clause ("it is not ...") that never quotes
 * the content.
 */
export class EncodingError extends Error {
  override readonly name = 'EncodingError';
}

/**
 * Decodes UTF-8, or UTF-16 if the input starts with a UTF-16 byte order mark (BOM), and drops any BOM. Throws an
 * EncodingError on invalid bytes, because substituting U+FFFD would make different passwords equal.
 */
export function decodeText(bytes: Uint8Array): string {
  const startsWith = (...mark: number[]): boolean => mark.every((byte, index) => bytes[index] === byte);
  if (startsWith(0xff, 0xfe, 0, 0) || startsWith(0, 0, 0xfe, 0xff))
    throw new EncodingError('it is UTF-32 text; save it as UTF-8');
  const encoding = startsWith(0xff, 0xfe) ? 'UTF-16LE' : startsWith(0xfe, 0xff) ? 'UTF-16BE' : 'UTF-8';
  let text: string;
  try {
    text = new TextDecoder(encoding, { fatal: true }).decode(bytes);
  } catch (error) {
    throw new EncodingError(`it is not ${encoding} text; save it as UTF-8`, { cause: error });
  }
  if (text.includes('\0'))
    throw new EncodingError('it contains NUL bytes (binary data, or UTF-16 without a BOM); save it as UTF-8');
  return text;
}

import { getBOMEncoding } from '@exodus/bytes/encoding-lite.js';

// Node and browsers both provide TextDecoder. It is declared here because this library is compiled without Node or DOM
// type definitions.
declare const TextDecoder: new (
  encoding: string,
  options: { readonly fatal: boolean },
) => { decode(bytes: Uint8Array): string };

/**
 * Decodes UTF-8, or UTF-16 with a byte order mark (BOM). Invalid bytes are an error, because substituting U+FFFD would
 * make different passwords equal. The error's message is a clause ("it is not ...") that never quotes the content.
 */
export function decodeText(bytes: Uint8Array): string {
  const encoding = getBOMEncoding(bytes) ?? 'utf-8';
  let text: string;
  try {
    text = new TextDecoder(encoding, { fatal: true }).decode(bytes);
  } catch (error) {
    throw new Error(`it is not ${encoding.toUpperCase()} text; save it as UTF-8`, { cause: error });
  }
  if (text.includes('\0'))
    throw new Error('it contains NUL bytes (binary data, UTF-32, or UTF-16 without a BOM); save it as UTF-8');
  return text;
}

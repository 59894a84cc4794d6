/**
 * Parses untrusted YAML within limits. The parser uses about 600 bytes of memory per token and has no limits itself.
 */
import { Composer, Lexer, Parser } from 'yaml';
import type { CST, Document, LineCounter } from 'yaml';

export type BoundedYaml =
  /** Parsing stops after the second document. */
  | { readonly kind: 'parsed'; readonly documents: readonly Document.Parsed[] }
  | { readonly kind: 'refused'; readonly offset: number; readonly message: string };

/** Maximum nesting depth: far more than any valid document needs, and far too little to overflow the stack. */
const MAX_NESTING = 64;
/**
 * Used to derive a limit on keys from the limit on tokens. A valid entry has three tokens (key, separator and value),
 * but an empty entry uses as much memory with fewer tokens.
 */
const TOKENS_PER_KEY = 3;
/** Parsing stops after this many tokens that belong to no value. */
const MAX_STRAY_TOKENS = 50;
/**
 * Matches a quoted word, a plain word or any other non-blank character. Counting matches approximates the lexer's token
 * count in a twentieth of the time. Escapes are counted too, because each can cause an error.
 */
const TOKEN = /"[^\s,[\]{}\\"']*"|'[^\s,[\]{}\\"']*'|[^\s,[\]{}\\"']+|[^ \t\r]/g;

/** @param maxTokens Limits the words, punctuation marks and line breaks together. */
export function parseBoundedYaml(text: string, lines: LineCounter, maxTokens: number): BoundedYaml {
  lines.addNewLine(0);
  if (hasMoreTokens(text, maxTokens)) {
    const message = `the document has more than ${maxTokens} words, punctuation marks and lines; make it shorter`;
    return { kind: 'refused', offset: 0, message };
  }
  const parser = new Parser(lines.addNewLine);
  const tokens: CST.Token[] = [];
  let [documents, strays, keys] = [0, 0, 0];
  for (const lexeme of new Lexer().lex(text)) {
    if (lexeme === ':' || lexeme === '?') keys += 1;
    if (keys > maxTokens / TOKENS_PER_KEY)
      return { kind: 'refused', offset: parser.offset, message: 'the document has too many keys; make it shorter' };
    for (const token of parser.next(lexeme)) {
      tokens.push(token);
      if (token.type === 'document') documents += 1;
      else if (token.type === 'error') strays += 1;
    }
    if (parser.stack.length > MAX_NESTING)
      return { kind: 'refused', offset: parser.offset, message: 'the document nests too deeply' };
    if (documents > 1 || strays > MAX_STRAY_TOKENS) break;
  }
  tokens.push(...parser.end());
  return { kind: 'parsed', documents: compose(tokens) };
}

/** Returns false only if the text as a whole is certain to be within the limits on tokens and keys. */
export function mayExceedLimits(text: string, maxTokens: number): boolean {
  const maxKeys = maxTokens / TOKENS_PER_KEY;
  return hasMoreTokens(text, maxTokens) || (text.length > maxKeys && text.replaceAll(/[^:?]+/g, '').length > maxKeys);
}

function hasMoreTokens(text: string, maxTokens: number): boolean {
  if (text.length <= maxTokens) return false;
  let count = 0;
  for (TOKEN.lastIndex = 0; count <= maxTokens && TOKEN.test(text);) count += 1;
  return count > maxTokens;
}

function compose(tokens: readonly CST.Token[]): readonly Document.Parsed[] {
  const composer = new Composer({
    // Parse every scalar as a string, so that names that look like numbers or booleans are preserved.
    schema: 'failsafe',
    merge: false,
    // `PolicyDocument` detects duplicate keys in linear time.
    uniqueKeys: false,
    logLevel: 'silent',
  });
  // Disable stack traces: the composer creates an Error for each mistake, and its trace would cost more than the token.
  const stackTraceLimit: unknown = Reflect.get(Error, 'stackTraceLimit');
  Reflect.set(Error, 'stackTraceLimit', 0);
  try {
    return [...composer.compose(tokens)];
  } finally {
    Reflect.set(Error, 'stackTraceLimit', stackTraceLimit);
  }
}

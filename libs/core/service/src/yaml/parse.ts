/** Reads YAML as kubectl does. kubectl's parser, go-yaml, accepts more than the specification allows. */
import { findStrayCharacter } from '@xylem/base/yaml-characters';
import { CST, Lexer, isAlias, isMap, isScalar, isSeq, parseDocument } from 'yaml';
import type { Document, ParsedNode, YAMLMap } from 'yaml';

export type YamlNode = ParsedNode | null | undefined;
export type YamlPair = YAMLMap.Parsed['items'][number];

/** Limits the expanded document, because aliases can grow a small file exponentially. */
const MAX_VALUES = 1_000_000;
const MAX_DEPTH = 200;
/** Control tokens that the lexer emits without consuming any source text. */
const MARKERS: ReadonlySet<string> = new Set([CST.DOCUMENT, CST.SCALAR, CST.FLOW_END]);

/** Parses the first document. Errors give the line number but not the line's text, which may be secret. */
export function parseLeniently(written: string): Document.Parsed {
  const text = written.replaceAll(/\r(?!\n)/g, '\n');
  const source = joinUnindentedLines(text);
  const options = { schema: 'core', uniqueKeys: false, keepSourceTokens: true, prettyErrors: false };
  const document = parseDocument(source, options);
  // Ignore a missing space before a comment, which go-yaml accepts after a quote or a bracket.
  const error = document.errors.find(
    ({ code, pos }) => code !== 'MULTIPLE_DOCS' && !(code === 'MISSING_CHAR' && source[pos[0]] === '#'),
  );
  if (error === undefined) return document;
  const stray = findStrayCharacter(text, error.pos[0]);
  if (stray !== undefined) throw new Error(`line ${stray.line}: ${stray.message}`);
  const line = text.slice(0, error.pos[0]).split('\n').length;
  throw new Error(`${error.message.replace(/: .*/s, '')} at line ${line}`);
}

/** Joins the lines of each under-indented flow collection or quoted string. All offsets stay the same. */
function joinUnindentedLines(text: string): string {
  let offset = 0;
  let depth = 0;
  let start = 0;
  for (const token of new Lexer().lex(text)) {
    if (depth === 0) start = offset;
    depth += nesting(token);
    if (token === CST.FLOW_END || (/^["']/.test(token) && !isClosedString(token))) {
      const joined = joinFirstValue(text.slice(start));
      if (text.startsWith(joined, start)) return text;
      return joinUnindentedLines(text.slice(0, start) + joined + text.slice(start + joined.length));
    }
    if (!MARKERS.has(token)) offset += token.length;
  }
  return text;
}

function isClosedString(token: string): boolean {
  return token
    .slice(1)
    .replaceAll(token.startsWith('"') ? /\\./gs : /''/g, '_')
    .endsWith(token.charAt(0));
}

/** Returns the text's first value, with line breaks and comments replaced by spaces, or '' if it is unterminated. */
function joinFirstValue(text: string): string {
  let joined = '';
  let depth = 0;
  for (const token of new Lexer().lex(text)) {
    if (MARKERS.has(token)) continue;
    joined += token.startsWith('#') ? ' '.repeat(token.length) : token.replaceAll(/[\r\n]/g, ' ');
    depth += nesting(token);
    if (depth === 0) return joined;
  }
  return '';
}

function nesting(token: string): number {
  return Number(token === '[' || token === '{') - Number(token === ']' || token === '}');
}

export function resolveAlias(document: Document, node: YamlNode): YamlNode {
  if (!isAlias(node)) return node;
  const target = node.resolve(document);
  if (target === undefined) throw new Error(`the alias *${node.source} has no anchor`);
  return target as ParsedNode;
}

/** Returns the pairs of a mapping that take effect, by key. A later key or `<<` overrides an earlier one. */
export function effectivePairs(document: Document, map: YAMLMap.Parsed): ReadonlyMap<string, YamlPair> {
  return new Map(
    map.items.flatMap((pair): (readonly [string, YamlPair])[] => {
      const key = resolveAlias(document, pair.key);
      if (!isScalar(key)) return [];
      if (key.source !== '<<' || key.type !== 'PLAIN') return [[key.source, pair]];
      const value = resolveAlias(document, pair.value);
      const merged = isSeq(value) ? value.items.map((item) => resolveAlias(document, item)) : [value];
      return merged.toReversed().flatMap((each) => (isMap(each) ? [...effectivePairs(document, each)] : []));
    }),
  );
}

/** Returns a document's data. Every scalar but null is a string, because parsers disagree on what is a number. */
export function readValues(document: Document.Parsed): unknown {
  let count = 0;
  const read = (given: YamlNode, depth: number): unknown => {
    count += 1;
    if (count > MAX_VALUES || depth > MAX_DEPTH) throw new Error('its aliases expand to too many values');
    const node = resolveAlias(document, given);
    if (isSeq(node)) return node.items.map((item) => read(item, depth + 1));
    if (!isMap(node)) return isScalar(node) && node.value !== null ? node.source : null;
    const pairs = [...effectivePairs(document, node)];
    return Object.fromEntries(pairs.map(([key, { value }]) => [key, read(value, depth + 1)]));
  };
  return read(document.contents, 0);
}

import { errorMessage } from '@xylem/base';
import { findStrayCharacter, removeByteOrderMarks } from '@xylem/base/yaml-characters';
import { LineCounter, isMap, isScalar, parseDocument, visit } from 'yaml';
import type { Document, Pair } from 'yaml';

/**
 * Limit on YAML aliases. It is high enough for every node of the largest agent to refer to one anchor, and still
 * prevents exponential expansion.
 */
const MAX_ALIAS_COUNT = 10_000;

export type YamlDocument =
  | {
      readonly ok: true;
      /** Plain data with aliases and merge keys resolved; null for an empty document. */
      readonly value: unknown;
      /** Line of the key at `path`, or of its nearest ancestor if the key comes from an alias. */
      readonly lineOf: (path: readonly string[]) => number;
      /** The number at `path` as it was written, such as `007`; undefined if there is none. */
      readonly numberTextOf: (path: readonly string[]) => string | undefined;
    }
  | { readonly ok: false; readonly errors: readonly { readonly position: string; readonly message: string }[] };

/** Parses a YAML configuration. Never throws. */
export function readYamlDocument(written: string): YamlDocument {
  const text = removeByteOrderMarks(written);
  const lines = new LineCounter();
  const document = parseDocument(text, { lineCounter: lines, prettyErrors: false, uniqueKeys: true, merge: true });
  const errors = document.errors.map(({ pos, message }) => {
    const { line, col } = lines.linePos(pos[0]);
    return { position: `:${line}:${col}`, message };
  });
  const stray =
    errors.length > 0 || document.contents === null ? findStrayCharacter(text, document.errors[0]?.pos[0]) : undefined;
  if (stray !== undefined) errors.unshift({ position: `:${stray.line}:${stray.column}`, message: stray.message });
  if (errors.length > 0) return { ok: false, errors };
  try {
    keepNamesAsText(document);
    const value: unknown = document.toJS({ maxAliasCount: MAX_ALIAS_COUNT });
    assertAcyclic(value, new Set(), new Set());
    return {
      ok: true,
      value,
      lineOf: (path) => {
        const key = pairsAlong(document, path).at(-1)?.key;
        return lines.linePos(isScalar(key) ? (key.range?.[0] ?? 0) : 0).line;
      },
      numberTextOf: (path) => {
        const node = pairsAlong(document, path)[path.length - 1]?.value;
        return isScalar(node) && typeof node.value === 'number' ? node.source : undefined;
      },
    };
  } catch (error) {
    return { ok: false, errors: [{ position: '', message: errorMessage(error) }] };
  }
}

/** Preserves the source text of names, so that `name: 007` and `name: 1e3` are not parsed as 7 and 1000. */
function keepNamesAsText(document: Document): void {
  visit(document, {
    Pair(_, { key, value }) {
      if (isScalar(key) && key.value === 'name' && isScalar(value) && typeof value.value === 'number')
        value.value = value.source;
    },
  });
}

function assertAcyclic(value: unknown, ancestors: Set<object>, checked: Set<object>): void {
  if (typeof value !== 'object' || value === null || checked.has(value)) return;
  if (ancestors.has(value)) throw new Error('an alias refers to a value that contains it');
  ancestors.add(value);
  for (const child of Object.values(value)) assertAcyclic(child, ancestors, checked);
  ancestors.delete(value);
  checked.add(value);
}

/** Returns the key-value pairs along `path`, stopping at the first one that is not written out in the document. */
function pairsAlong(document: Document, path: readonly string[]): readonly Pair[] {
  const pairs: Pair[] = [];
  let node: unknown = document.contents;
  for (const label of path) {
    const pair = isMap(node) ? node.items.find(({ key }) => isScalar(key) && String(key.value) === label) : undefined;
    if (pair === undefined) break;
    pairs.push(pair);
    node = pair.value;
  }
  return pairs;
}

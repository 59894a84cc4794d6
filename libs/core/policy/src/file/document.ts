import { escapeUnprintable, quoteAscii } from '@xylem/base';
import type { Explanation } from '@xylem/base';
import { findStrayCharacter } from '@xylem/base/yaml-characters';
import { isAlias, isMap, isNode, isScalar, isSeq, LineCounter, visit } from 'yaml';
import type { Pair } from 'yaml';
import { parseBoundedYaml } from './bounded-yaml.ts';

/** An error in a policy document. Lines and columns start at 1. */
export interface PolicyProblem {
  readonly line: number;
  readonly column: number;
  /** One line that describes the error and its remedy. */
  readonly message: string;
  /** `message` as fields, if a remedy has an action. */
  readonly explanation?: Explanation;
}

/** A parsed YAML value. Scalars are strings, and mappings are objects without a prototype. */
export type YamlValue = string | readonly YamlValue[] | { readonly [key: string]: YamlValue };

export type YamlPath = readonly PropertyKey[];

/** A problem whose line and column have not been looked up yet. */
export interface ProblemAtPath {
  readonly path: YamlPath;
  readonly message: string;
}

/** A scalar's value, and the offsets of its source, including any quotes. */
interface ScalarSource {
  readonly text: string;
  readonly start: number;
  readonly end: number;
}

/** Maximum nesting depth, which exceeds that of any valid policy. */
const MAX_DEPTH = 8;
/** Problems beyond this number are dropped, because locating and describing a problem costs more than finding it. */
export const MAX_COLLECTED_PROBLEMS = 1_000;
/** Parser error messages are truncated to this length, because they can quote the input. */
const MAX_MESSAGE_LENGTH = 200;

/** A parsed YAML document with source positions. Invalid input is reported in `problems`, never thrown. */
export class PolicyDocument {
  readonly #lines = new LineCounter();
  readonly #text: string;
  readonly #maxTokens: number;
  #parsed: { readonly root: unknown } | undefined;
  #plain: YamlValue | undefined;
  #errorOffset: number | undefined;
  /** YAML syntax errors, and uses of YAML features that policies do not allow. */
  readonly problems: PolicyProblem[] = [];

  /**
   * @param maxTokens See `parseBoundedYaml`. Always pass a limit for newly submitted text.
   * @param plain The values, if the text is known to have no problems. It is then parsed only if a position is needed.
   */
  constructor(text: string, maxTokens = Infinity, plain?: YamlValue) {
    this.#text = text;
    this.#maxTokens = maxTokens;
    this.#plain = plain;
    if (plain === undefined) this.#parsed = { root: this.#parse() };
  }

  get #root(): unknown {
    return (this.#parsed ??= { root: this.#parse() }).root;
  }

  /** The document's values; an empty document is an empty mapping. */
  plain(): YamlValue {
    return (this.#plain ??= this.#root === null ? createEmptyMapping() : this.#toValue(this.#root, 0));
  }

  /** Returns the position of the value at `path`, or of its nearest existing ancestor. */
  locate(path: YamlPath): { readonly line: number; readonly column: number } {
    let node = this.#root;
    for (const step of path) {
      const next = getChild(node, step);
      if (next === undefined) break;
      node = next;
    }
    return this.#place(node);
  }

  /** Whether the document has a value at this path. */
  has(path: YamlPath): boolean {
    return this.#find(path) !== undefined;
  }

  /** Returns the text and offsets of a mapping's key, and of its value if that is a scalar. */
  findEntry(path: YamlPath, key: string): Readonly<Record<'key' | 'value', ScalarSource | undefined>> {
    const pair = findPair(this.#find(path), key);
    return { key: toScalarSource(pair?.key), value: toScalarSource(pair?.value) };
  }

  /** Returns the source range of a mapping's entry, from its key to the end of its value. */
  findEntryRange(path: YamlPath, key: string): readonly [start: number, end: number] | undefined {
    const pair = findPair(this.#find(path), key);
    const [start, end] = [toScalarSource(pair?.key)?.start, isNode(pair?.value) ? pair.value.range?.[1] : undefined];
    return start === undefined || end === undefined ? undefined : [start, end];
  }

  /** Returns the source range of the value at `path`. */
  findRange(path: YamlPath): readonly [start: number, end: number] | undefined {
    const node = this.#find(path);
    return isNode(node) && node.range ? [node.range[0], node.range[1]] : undefined;
  }

  /** Returns the position of a mapping key. */
  locateKey(path: YamlPath, key: string): { readonly line: number; readonly column: number } {
    const node = this.#find(path);
    return this.#place(findPair(node, key)?.key ?? node);
  }

  /** Returns the lines of unquoted `null` and `~`, which `plain` reads as strings like any other scalar. */
  findNullLines(): readonly number[] {
    const lines: number[] = [];
    visit(isNode(this.#root) ? this.#root : null, {
      Scalar: (key, node) => {
        const isNull = key !== 'key' && node.type === 'PLAIN' && /^(?:~|null)$/i.test(String(node.value));
        if (isNull) lines.push(this.#place(node).line);
      },
    });
    return lines;
  }

  /** Returns the invisible character that may explain the problems with this document, if there is one. */
  findStrayCharacters(): readonly PolicyProblem[] {
    const stray = findStrayCharacter(this.#text, this.#errorOffset);
    return stray === undefined ? [] : [stray];
  }

  #find(path: YamlPath): unknown {
    return path.reduce(getChild, this.#root);
  }

  #parse(): unknown {
    const parsed = parseBoundedYaml(this.#text, this.#lines, this.#maxTokens);
    if (parsed.kind === 'refused') {
      this.#report(parsed.offset, parsed.message);
      return null;
    }
    const [document, second] = parsed.documents;
    if (document === undefined) return null;
    if (second !== undefined)
      this.#report(second.range[0], 'a policy must be a single YAML document; remove the --- separator');
    this.#errorOffset = document.errors[0]?.pos[0];
    for (const { pos, message } of [...document.errors, ...document.warnings].slice(0, MAX_COLLECTED_PROBLEMS))
      this.#report(pos[0], `invalid YAML: ${message.split('\n', 1).join().slice(0, MAX_MESSAGE_LENGTH)}`);
    return document.contents;
  }

  #toValue(node: unknown, depth: number): YamlValue {
    if (this.problems.length >= MAX_COLLECTED_PROBLEMS) return '';
    if (depth > MAX_DEPTH) {
      this.#reportAt(node, `nests deeper than ${MAX_DEPTH} levels`);
      return '';
    }
    this.#refuseExtras(node);
    if (isScalar(node)) return typeof node.value === 'string' ? node.value : String(node.value);
    if (isSeq(node)) return node.items.map((item) => this.#toValue(item, depth + 1));
    if (!isMap(node)) return '';
    const values: Record<string, YamlValue> = createEmptyMapping();
    for (const pair of node.items) {
      const key = keyText(pair);
      this.#refuseExtras(pair.key);
      if (key === undefined) this.#reportAt(pair.key, 'keys must be strings');
      else if (key === '<<') this.#reportAt(pair.key, 'YAML merge keys are not supported; write the values out');
      else if (Object.hasOwn(values, key))
        this.#reportAt(pair.key, `duplicate key ${quoteAscii(key)}; merge the two entries`);
      else values[key] = pair.value === null ? '' : this.#toValue(pair.value, depth + 1);
    }
    return values;
  }

  /** Reports anchors, aliases and tags. They are not allowed, because they hide what a policy means. */
  #refuseExtras(node: unknown): void {
    if (isAlias(node)) {
      const text = escapeUnprintable(`*${node.source}`);
      this.#reportAt(
        node,
        `an unquoted ${text} is a YAML alias, which a policy cannot use; for a pattern, quote it: '${text}'`,
      );
    } else if ((isScalar(node) || isSeq(node) || isMap(node)) && node.anchor !== undefined) {
      this.#reportAt(node, `YAML anchors (&${node.anchor}) are not supported; write the values out`);
    } else if ((isScalar(node) || isSeq(node) || isMap(node)) && node.tag?.startsWith('!') === true) {
      this.#reportAt(node, 'YAML tags (!) are not supported; remove the tag');
    }
  }

  #reportAt(node: unknown, message: string): void {
    if (this.problems.length < MAX_COLLECTED_PROBLEMS) this.problems.push({ ...this.#place(node), message });
  }

  #report(offset: number, message: string): void {
    this.problems.push({ ...this.#locateOffset(offset), message });
  }

  #place(node: unknown): { readonly line: number; readonly column: number } {
    const range = isScalar(node) || isSeq(node) || isMap(node) || isAlias(node) ? node.range : undefined;
    return this.#locateOffset(range?.[0] ?? 0);
  }

  #locateOffset(offset: number): { readonly line: number; readonly column: number } {
    const { line, col } = this.#lines.linePos(offset);
    return { line: Math.max(1, line), column: Math.max(1, col) };
  }
}

/** Converts a mapping to a list of entries, as the schema expects for `groups`. Other values are unchanged. */
export function mappingToEntries(value: YamlValue): YamlValue {
  return typeof value === 'object' && !Array.isArray(value) ? Object.entries(value) : value;
}

/** Returns a child node. A number indexes a list or a mapping's entries; in an entry, 0 is the key and 1 the value. */
function getChild(node: unknown, step: PropertyKey): unknown {
  if (isSeq(node)) return typeof step === 'number' ? node.items[step] : undefined;
  if (isMap(node)) {
    if (typeof step === 'number') return node.items[step];
    return node.items.find((item) => keyText(item) === step)?.value ?? undefined;
  }
  return isPairLike(node) ? (step === 0 ? node.key : (node.value ?? undefined)) : undefined;
}

function findPair(node: unknown, key: string): Pair | undefined {
  return isMap(node) ? node.items.find((item) => keyText(item) === key) : undefined;
}

function toScalarSource(node: unknown): ScalarSource | undefined {
  return isScalar(node) && node.range
    ? { text: String(node.value), start: node.range[0], end: node.range[1] }
    : undefined;
}

function isPairLike(node: unknown): node is Pair {
  return typeof node === 'object' && node !== null && 'key' in node && 'value' in node && !isScalar(node);
}

function keyText(pair: Pair): string | undefined {
  return isScalar(pair.key) ? String(pair.key.value) : undefined;
}

function createEmptyMapping(): Record<string, YamlValue> {
  const empty: Record<string, YamlValue> = {};
  Object.setPrototypeOf(empty, null);
  return empty;
}

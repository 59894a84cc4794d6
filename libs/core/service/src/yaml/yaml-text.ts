import { randomUUID } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { isRecord } from '@xylem/base';
import { removeByteOrderMarks } from '@xylem/base/yaml-characters';
import { isAlias, isCollection, isMap, isNode, isSeq, Lexer, visit } from 'yaml';
import type { Document } from 'yaml';
import { effectivePairs, parseLeniently, readValues, resolveAlias } from './parse.ts';
import type { YamlNode } from './parse.ts';
import { appendItems, fillDocument, removeItem, renderCopy, replaceValue, splice } from './splice.ts';

type YamlPath = readonly (string | number)[];

/**
 * YAML text that is edited by splicing, because serializing a parsed document changes its layout and some of its
 * values. Each edit parses the resulting text, and throws unless exactly the intended value has changed.
 */
export class YamlText {
  readonly text: string;
  readonly #document: Document.Parsed;
  readonly #values: unknown;

  /** Throws if the text is not YAML. */
  constructor(text: string) {
    // The parser understands a byte order mark only at the start of the file.
    this.text = text.slice(0, 1) + removeByteOrderMarks(text.slice(1));
    this.#document = parseLeniently(this.text);
    this.#values = readValues(this.#document);
  }

  /** Returns the data at a path. Every scalar but null is a string. */
  get(path: YamlPath): unknown {
    return path.reduce(childOf, this.#values);
  }

  /** Sets a key of an existing mapping, or the contents of an empty document. */
  set(path: YamlPath, value: unknown): YamlText {
    if (isDeepStrictEqual(this.get(path), withStringScalars(value))) return this;
    if (path.length === 0) return this.#verify(fillDocument(this.text, this.#document.contents, value), path, value);
    const own = this.#unshare(path, true);
    const map = own.#nodeAt(path.slice(0, -1));
    if (!isMap(map)) throw new Error(`${path.slice(0, -1).join('.')} is not a mapping`);
    const key = String(path.at(-1));
    const pair = effectivePairs(own.#document, map).get(key);
    const text = pair ? replaceValue(own.text, map, pair, value) : appendItems(own.text, map, { [key]: value });
    return this.#verify(text, path, value);
  }

  /** Like `set`, but a mapping keeps the keys that `value` does not have. */
  merge(path: YamlPath, value: unknown): YamlText {
    if (!isRecord(value) || !isRecord(this.get(path))) return this.set(path, value);
    const fields = Object.entries(value).filter(([, field]) => field !== undefined);
    return fields.reduce((edited: YamlText, [key, field]) => edited.merge([...path, key], field), this);
  }

  /** Appends an item to a list, which may be null or missing. */
  append(path: YamlPath, item: unknown): YamlText {
    const items = this.#itemsAt(path);
    const own = this.#unshare(path, false);
    const list = own.#nodeAt(path);
    if (!isSeq(list) || /^\[\s*\]$/.test(own.text.slice(list.range[0], list.range[1]))) return this.set(path, [item]);
    return this.#verify(appendItems(own.text, list, [item]), path, [...items, item]);
  }

  remove(path: YamlPath, index: number): YamlText {
    const rest = this.#itemsAt(path).toSpliced(index, 1);
    const own = this.#unshare([...path, index], true);
    const list = own.#nodeAt(path);
    if (!isSeq(list) || (rest.length === 0 && list.flow !== true)) return this.set(path, rest);
    return this.#verify(removeItem(own.text, list, index), path, rest);
  }

  /** Removes a key of the mapping at `path`, if it is there. */
  delete(key: string, path: YamlPath = []): YamlText {
    const map = this.#nodeAt(path);
    if (this.get([...path, key]) === undefined || !isMap(map)) return this;
    const rest = Object.entries(this.get(path) as object).filter(([each]) => each !== key);
    if (rest.length === 0 && path.length > 0) return this.set(path, {});
    const index = map.items.findIndex((pair) => String(pair.key) === key);
    return this.#verify(removeItem(this.text, map, index), path, Object.fromEntries(rest));
  }

  /** Brings back each comment of `original` that the edits have removed, with its line, as a comment that says so. */
  keepCommentsOf(original: YamlText): YamlText {
    const kept = listComments(this.text).map(({ source }) => source);
    const lost = listComments(original.text).filter(({ source }) => {
      const index = kept.indexOf(source);
      return index === -1 || kept.splice(index, 1).length === 0;
    });
    if (lost.length === 0) return this;
    const end = /\r\n|\n/.exec(original.text)?.[0] ?? '\n';
    const render = (indent: string): string => lost.map(({ line }) => `${indent}# removed: ${line}${end}`).join('');
    const firstChange = this.text.split('').findIndex((character, index) => character !== original.text[index]);
    const at = this.text.lastIndexOf('\n', firstChange === -1 ? Infinity : firstChange) + 1;
    // Inside brackets, the parser rejects some comments that are not indented.
    const [indent = ''] = /^ */.exec(this.text.slice(at)) ?? [];
    try {
      return this.#verify(splice(this.text, at, at, render(indent)), [], this.#values);
    } catch {
      // The place of the change is inside a value that spans several lines.
      return this.#verify(`${this.text.trimEnd()}${end}${render('')}`, [], this.#values);
    }
  }

  /**
   * Adds the strip indicator (`-`) to a block scalar that ends the file without a line break. Otherwise, appending
   * lines would make go-yaml add a line break to the scalar's value.
   */
  closeFinalBlockScalar(): YamlText {
    let text = this.text;
    if (/[\r\n] *$/.test(text)) return this;
    visit(this.#document, {
      Scalar(_, { range }) {
        if (range?.[1] !== text.length) return;
        text = text.slice(0, range[0]) + text.slice(range[0]).replace(/^([|>])[+-]?(\d?)[+-]?/, '$1$2-');
      },
    });
    return text === this.text ? this : new YamlText(text);
  }

  #itemsAt(path: YamlPath): readonly unknown[] {
    const items = this.get(path) ?? [];
    if (!Array.isArray(items)) throw new Error(`${path.join('.')} is not a list`);
    return items;
  }

  #nodeAt(path: YamlPath): YamlNode {
    return path.reduce((node: YamlNode, key) => {
      if (isMap(node)) return effectivePairs(this.#document, node).get(String(key))?.value;
      return isSeq(node) ? node.items[Number(key)] : undefined;
    }, this.#document.contents);
  }

  /**
   * Expands aliases and `<<` merges until editing the values along `path` affects no other part of the document.
   *
   * @param isDiscarded Whether the value at the path will be removed or replaced, along with any anchors inside it.
   */
  #unshare(path: YamlPath, isDiscarded: boolean): YamlText {
    const text = this.#copyBorrowedValue(path) ?? this.#copyLentValue(path, isDiscarded);
    return text === undefined ? this : this.#verify(text, [], this.#values).#unshare(path, isDiscarded);
  }

  /** Inlines the first value along the path that comes from an alias or `<<` merge. Returns the new text, if any. */
  #copyBorrowedValue(path: YamlPath): string | undefined {
    for (const [depth, key] of path.entries()) {
      const parent = this.#nodeAt(path.slice(0, depth));
      const node = this.#nodeAt(path.slice(0, depth + 1));
      if (node && isMap(parent) && !parent.items.some(({ value }) => value === node)) {
        const placeholder = `copy-${randomUUID()}`;
        const text = appendItems(this.text, parent, { [key]: placeholder });
        return text.replace(new RegExp(`"?${placeholder}"?`), () => renderCopy(node));
      }
      if (isAlias(node)) return this.#expand(node);
    }
    return undefined;
  }

  /** Inlines the first alias that refers to a value along the path. Returns the new text, if any. */
  #copyLentValue(path: YamlPath, isDiscarded: boolean): string | undefined {
    const affected = new Set<unknown>(path.map((_, depth) => this.#nodeAt(path.slice(0, depth + 1))));
    const last = this.#nodeAt(path);
    if (isDiscarded && isCollection(last)) visit(last, (_, node) => void affected.add(node));
    if (![...affected].some((node) => isNode(node) && node.anchor !== undefined)) return undefined;
    let text: string | undefined;
    visit(this.#document, {
      Alias: (_, alias) => {
        if (affected.has(alias.resolve(this.#document))) text ??= this.#expand(alias as NonNullable<YamlNode>);
      },
    });
    return text;
  }

  #expand(alias: NonNullable<YamlNode>): string {
    return splice(this.text, alias.range[0], alias.range[1], renderCopy(resolveAlias(this.#document, alias)));
  }

  #verify(text: string, path: YamlPath, value: unknown): YamlText {
    const edited = new YamlText(text);
    if (isDeepStrictEqual(edited.#values, withValue(this.#values, path, withStringScalars(value)))) return edited;
    throw new Error('the edit would also change other entries in the file');
  }
}

function listComments(text: string): readonly { readonly source: string; readonly line: string }[] {
  const comments: { source: string; line: string }[] = [];
  let offset = 0;
  for (const source of new Lexer().lex(text)) {
    // The lexer also emits control characters that are not part of the text.
    if (!text.startsWith(source, offset)) continue;
    const lineStart = text.lastIndexOf('\n', offset) + 1;
    offset += source.length;
    if (source.startsWith('#')) comments.push({ source: source.trim(), line: text.slice(lineStart, offset).trim() });
  }
  return comments;
}

function childOf(parent: unknown, key: string | number): unknown {
  return typeof parent === 'object' && parent !== null ? Reflect.get(parent, key) : undefined;
}

function withValue(parent: unknown, [key, ...rest]: YamlPath, value: unknown): unknown {
  if (key === undefined) return value;
  const child = withValue(childOf(parent, key), rest, value);
  return Array.isArray(parent) ? parent.with(Number(key), child) : { ...(parent as object), [key]: child };
}

function withStringScalars(value: unknown): unknown {
  return JSON.parse(JSON.stringify(value), (_, each: unknown) =>
    typeof each === 'number' || typeof each === 'boolean' ? String(each) : each,
  );
}

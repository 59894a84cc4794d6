import { escapeUnprintable, foldCase } from '@xylem/base';

/** Label values by key, in lower case. Read one with `getLabel`, because a key may be named like `constructor`. */
export type Labels = Readonly<Record<string, string>>;

export const NO_LABELS: Labels = Object.freeze({});

/** Size limits of labels (docs/reference/limits.md). */
export const LABEL_LIMITS = {
  /** Maximum length of a key, and of a value. */
  characters: 63,
  /** Maximum number of labels on one leaf cluster, node or token, and of keys in one selector. */
  labels: 32,
  /** Maximum number of alternative values for one key of a selector. */
  values: 64,
  /** Maximum total length of the labels of a leaf cluster and its nodes, including the node names. */
  siteCharacters: 65_536,
} as const;

const KEY = /^[a-z0-9](?:[a-z0-9._/-]*[a-z0-9])?$/;
const VALUE = /^[a-z0-9](?:[a-z0-9._-]*[a-z0-9])?$/;
const VALUE_PATTERN = /^[a-z0-9*](?:[a-z0-9._*-]*[a-z0-9*])?$/;
const MAX_QUOTED = 80;

/** A label or selector is invalid. The message names the offending text and the remedy, and is safe to show. */
export class LabelError extends Error {
  constructor(message: string) {
    super(message);
    this.name = 'LabelError';
  }
}

export function quoteLabelText(text: string): string {
  return escapeUnprintable(JSON.stringify(text.length > MAX_QUOTED ? `${text.slice(0, MAX_QUOTED)}...` : text));
}

function parsePart(text: string, syntax: RegExp, what: string, characters: string): string {
  const folded = foldCase(text);
  if (folded.length <= LABEL_LIMITS.characters && syntax.test(folded)) return folded;
  throw new LabelError(
    `invalid label ${what} ${quoteLabelText(text)}; use 1 to ${LABEL_LIMITS.characters} letters, digits or ${characters}, starting and ending with a letter or digit`,
  );
}

/** Returns the key in lower case. Throws a LabelError if it is invalid. */
export function parseLabelKey(text: string): string {
  return parsePart(text, KEY, 'key', '. _ - /');
}

/** Returns a selector's value, which may contain `*`, in lower case. Throws a LabelError if it is invalid. */
export function parseLabelValuePattern(text: string): string {
  return parsePart(text, VALUE_PATTERN, 'value', '. _ - *');
}

/**
 * Parses labels written as `key=value`. Each text may hold several, separated by commas. Throws a LabelError if a label
 * is invalid, if a key has two values, or if there are too many.
 */
export function parseLabels(texts: readonly string[]): Labels {
  const labels = new Map<string, string>();
  for (const pair of texts.flatMap((text) => text.split(','))) {
    const at = pair.indexOf('=');
    if (at < 0) throw new LabelError(`invalid label ${quoteLabelText(pair)}; write key=value, such as env=prod`);
    const key = parseLabelKey(pair.slice(0, at).trim());
    const value = parsePart(pair.slice(at + 1).trim(), VALUE, 'value', '. _ -');
    const earlier = labels.get(key) ?? value;
    if (earlier !== value) throw new LabelError(`label ${key} has two values, ${earlier} and ${value}; keep one`);
    labels.set(key, value);
    if (labels.size > LABEL_LIMITS.labels)
      throw new LabelError(`too many labels; use at most ${LABEL_LIMITS.labels} on one site or node`);
  }
  return Object.fromEntries(labels);
}

/** Returns the labels as `key=value`, sorted by key. */
export function formatLabels(labels: Labels): string[] {
  return Object.keys(labels)
    .sort()
    .map((key) => `${key}=${labels[key]}`);
}

export function getLabel(labels: Labels, key: string): string | undefined {
  return Object.hasOwn(labels, key) ? labels[key] : undefined;
}

import { foldCase, quote, explain, formatExplanation } from '@xylem/base';
import type { Explanation, Remedy } from '@xylem/base';

/**
 * Label values by key, in lower case. Use `getLabel` for lookups, because a key such as `constructor` would otherwise
 * find an inherited property.
 */
export type Labels = Readonly<Record<string, string>>;

export const NO_LABELS: Labels = Object.freeze({});

/** Size limits of labels (docs/reference/limits.md). */
export const LABEL_LIMITS = {
  /** Maximum length of a key. Kubernetes allows a prefix of 253 characters, a slash and a name of 63. */
  keyCharacters: 317,
  /** Maximum length of a value, as in AWS. */
  valueCharacters: 256,
  /** Maximum length of the labels of one leaf cluster, node or token, joined by commas. Audit events hold two such lists. */
  listCharacters: 4_095,
  /** Maximum number of labels on one leaf cluster, node or token, and of keys in one selector. */
  labels: 32,
  /** Maximum number of alternative values for one key of a selector. */
  values: 64,
  /** Maximum total length of the labels of a leaf cluster and its nodes, including the node names. */
  siteCharacters: 65_536,
} as const;

// Labels contain nothing that JSON escapes, that a template expands, or that separates the parts of a selector.
/** A key cannot look like an option, or like the special keys `__proto__` and Ansible's `__ansible_vault`. */
const KEY = /^(?!__|[ -])[\w.:/@+ -]+(?<! )$/;
const VALUE_PATTERN = /^(?![ =])[\w.:/@+=* -]*(?<! )$/;

/** A label or selector is invalid. The message names the offending text and the remedy, and is safe to show. */
export class LabelError extends Error {
  readonly explanation: Explanation;

  constructor(cause: string, remedy: Remedy | string = '') {
    super(formatExplanation(explain(cause, remedy)));
    this.explanation = explain(cause, remedy);
    this.name = 'LabelError';
  }
}

/** Returns the key in lower case. Throws a LabelError if it is invalid. */
export function parseLabelKey(text: string): string {
  if (text.length <= LABEL_LIMITS.keyCharacters && KEY.test(text)) return foldCase(text);
  throw new LabelError(
    `invalid label key ${quote(text)}; use 1 to ${LABEL_LIMITS.keyCharacters} ASCII letters, digits, inner spaces or . _ - / : @ +, not starting with - or __`,
  );
}

function parseValue(text: string, isPattern: boolean): string {
  const invalid = (remedy: string): LabelError => new LabelError(`invalid label value ${quote(text)}; ${remedy}`);
  if (text.length > LABEL_LIMITS.valueCharacters || !VALUE_PATTERN.test(text) || (!isPattern && text.includes('*')))
    throw invalid(
      `use up to ${LABEL_LIMITS.valueCharacters} ASCII letters, digits, inner spaces or . _ - / : @ + =${isPattern ? ' *' : ''}, not starting with =`,
    );
  // Reject `env=prod role=web`: parsed as a single label, it would not match the rules for `env=prod`.
  if (/ .*=/.test(text)) throw invalid('separate labels with commas');
  return foldCase(text);
}

/** Returns a selector's value, which may contain `*`, in lower case. Throws a LabelError if it is invalid. */
export function parseLabelValuePattern(text: string): string {
  return parseValue(text, true);
}

/** Splits user input into labels or selector terms: at commas, and also at spaces if every word contains `=`. */
export function splitLabelList(text: string): string[] {
  return text.split(/[,\n]/).flatMap((part) => {
    const words = part.split(/\s+/).filter(Boolean);
    return words.every((word) => word.includes('=')) ? words : part.trim();
  });
}

/**
 * Parses labels written as `key=value`. Each text may hold several, separated by commas. Throws a LabelError if a label
 * is invalid, if a key has two values, or if there are too many.
 */
export function parseLabels(texts: readonly string[]): Labels {
  const labels = new Map<string, string>();
  for (const pair of texts.flatMap((text) => text.split(','))) {
    const at = pair.indexOf('=');
    if (at < 0)
      throw new LabelError(`invalid label ${quote(pair)}; write key=value, such as env=prod, or key= for no value`);
    const key = parseLabelKey(pair.slice(0, at).trim());
    const value = parseValue(pair.slice(at + 1).trim(), false);
    const earlier = labels.get(key) ?? value;
    if (earlier !== value) throw new LabelError(`label ${key} has two values, ${earlier} and ${value}; keep one`);
    labels.set(key, value);
    if (labels.size > LABEL_LIMITS.labels)
      throw new LabelError(`too many labels; use at most ${LABEL_LIMITS.labels} on one site or node`);
  }
  if ([...labels].join().length > LABEL_LIMITS.listCharacters)
    throw new LabelError(
      `the labels are too long; use at most ${LABEL_LIMITS.listCharacters} characters on one site or node`,
    );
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

/** Reads a policy's text entry by entry, so that the cost of a new version follows the size of the change. */
import { isRecord } from '@xylem/base';
import { BoundedMap } from '@xylem/base/bounded-map';
import { removeByteOrderMarks } from '@xylem/base/yaml-characters';
import { finishSteps } from '../rules/steps.ts';
import { mayExceedLimits } from './bounded-yaml.ts';
import { PolicyDocument } from './document.ts';
import type { YamlValue } from './document.ts';
import { PLACEHOLDER, findSections, foldEntries, formatPlaceholder } from './entries.ts';
import type { FoldedText, SectionName, TextEntry, TextSection } from './entries.ts';
import { RecentResults } from './recent-results.ts';
import { POLICY_LIMITS, readRule } from './schema.ts';

interface ParsedText {
  readonly plain: YamlValue;
  readonly sections: readonly TextSection[];
  /** Each is a list or a mapping. */
  readonly values: ReadonlyMap<TextEntry, YamlValue>;
}

const parsedEntries = new RecentResults<YamlValue | undefined>();
/** An edit reads the old and the new text in several places. */
const parsedTexts = new BoundedMap<string, { readonly parsed: ParsedText | undefined }>(2);

/** Returns the values of a text. Returns undefined if it must be parsed as a whole, as it must if it has an error. */
export function readByEntries(text: string): YamlValue | undefined {
  return finishSteps(parseInSteps(text))?.plain;
}

/** Does most of the work of `readPolicy` in small steps, so that the next call of that function is quick. */
export function* preparePolicyText(text: string): Generator<void, void> {
  if (text.length <= POLICY_LIMITS.bytes && !mayExceedLimits(text, POLICY_LIMITS.tokens))
    yield* parseInSteps(removeByteOrderMarks(text));
}

/**
 * Hides the entries that a caller does not need, so that parsing the rest is quick. Positions in lists change.
 *
 * @param isNeeded Receives an item of `rules`, or a mapping with one app or group.
 */
export function foldPolicyText(
  text: string,
  isNeeded: (section: SectionName, value: YamlValue) => boolean,
): FoldedText {
  const { sections = [], values } = finishSteps(parseInSteps(text)) ?? {};
  return foldEntries(text, sections, (name, entry) =>
    [values?.get(entry) ?? []].flat().every((value) => !isNeeded(name, value)),
  );
}

function* parseInSteps(text: string): Generator<void, ParsedText | undefined> {
  const known = parsedTexts.get(text);
  if (known !== undefined) return known.parsed;
  const sections = findSections(text);
  if (sections.length === 0 || text.includes(PLACEHOLDER)) return undefined;
  if (sections.some(({ entries }) => entries.length > POLICY_LIMITS.rules)) return undefined;
  const parsed = yield* parseSections(text, sections);
  parsedTexts.set(text, { parsed });
  return parsed;
}

function* parseSections(text: string, sections: readonly TextSection[]): Generator<void, ParsedText | undefined> {
  const frame = parseFrame(text, sections);
  if (frame === undefined) return undefined;
  parsedEntries.startRound();
  const values = new Map<TextEntry, YamlValue>();
  for (const { name, entries } of sections) {
    const parts: YamlValue[] = [];
    for (const entry of entries) {
      // A copy, because a slice would keep this whole version of the text in memory.
      const source = [name, ':\n', text.slice(entry.start, entry.end)].join('');
      const value = parsedEntries.get(source, () => parseEntry(source, name));
      if (value === undefined) return undefined;
      if (Array.isArray(value)) value.forEach(readRule);
      values.set(entry, value);
      parts.push(value);
      yield;
    }
    const joined = joinParts(parts);
    if (joined === undefined) return undefined;
    frame[name] = joined;
  }
  return { plain: frame, sections, values };
}

/** Parses the text around the entries. A placeholder in each section proves that it is what its first line suggests. */
function parseFrame(text: string, sections: readonly TextSection[]): Record<string, YamlValue> | undefined {
  let [source, position] = ['', 0];
  for (const { prefix, entries } of sections) {
    source += `${text.slice(position, entries[0]?.start)}${formatPlaceholder(prefix, 0)}\n`;
    position = entries.at(-1)?.end ?? 0;
  }
  const frame = parseMapping(source + text.slice(position));
  const isSection = ({ name, prefix }: TextSection): boolean => {
    const entry = { [`${PLACEHOLDER}0`]: 'x' };
    return JSON.stringify(frame?.[name]) === JSON.stringify(prefix.endsWith('- ') ? [entry] : entry);
  };
  return sections.every(isSection) ? frame : undefined;
}

function parseEntry(source: string, name: SectionName): YamlValue | undefined {
  const { [name]: value, ...others } = parseMapping(source) ?? {};
  return typeof value === 'object' && Object.keys(others).length === 0 ? value : undefined;
}

function parseMapping(source: string): Record<string, YamlValue> | undefined {
  const document = new PolicyDocument(source, POLICY_LIMITS.tokens);
  const plain = document.plain();
  return document.problems.length === 0 && isRecord(plain) ? plain : undefined;
}

/** Returns undefined if a key occurs twice. */
function joinParts(parts: readonly YamlValue[]): YamlValue | undefined {
  if (Array.isArray(parts[0])) return parts.flat();
  const pairs = parts.flatMap((part) => Object.entries(part));
  const joined = Object.setPrototypeOf(Object.fromEntries(pairs), null) as Record<string, YamlValue>;
  return Object.keys(joined).length === pairs.length ? joined : undefined;
}

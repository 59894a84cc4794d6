/**
 * Reads the simplest YAML documents, such as the users and labels that `xylem export` writes, about twenty times as fast
 * as the YAML parser. Every other document, and every mistake, is left to that parser.
 */
import type { YamlValue } from '@xylem/policy';

/** A scalar that means itself, both on a line of its own and, if it has no comma, between brackets. */
const WORD = /^(?!null$)\w(?:[\w.@/=+,-]| (?=\w))*$/i;
const ENTRY = /^( *)([a-z][\w./-]{0,99}):(?: (.+))?$/i;

/** Returns the mapping that `PolicyDocument` would, or undefined if the document is not that simple. */
export function readSimpleYaml(text: string): Readonly<Record<string, YamlValue>> | undefined {
  const lines = text.trimEnd().split('\n');
  if (lines[0] === '---') lines.shift();
  return /\S\n*$/.test(text.slice(-8)) && lines.length > 0 ? readMapping(lines, '') : undefined;
}

function readMapping(lines: readonly string[], indent: string): Record<string, YamlValue> | undefined {
  const mapping: Record<string, YamlValue> = {};
  Object.setPrototypeOf(mapping, null);
  for (let index = 0; index < lines.length;) {
    const [, ownIndent, key = '', inline] = ENTRY.exec(lines[index] ?? '') ?? [];
    if (ownIndent !== indent || key in mapping) return undefined;
    const start = (index += 1);
    while (indent === '' && lines[index]?.startsWith(' ') === true) index += 1;
    if (inline !== undefined && index > start) return undefined;
    const value = inline === undefined ? readBlock(lines.slice(start, index)) : readInline(inline);
    if (value === undefined) return undefined;
    mapping[key] = value;
  }
  return mapping;
}

function readInline(text: string): YamlValue | undefined {
  if (WORD.test(text)) return text;
  const items = text.startsWith('[') && text.endsWith(']') ? text.slice(1, -1).split(/, ?/) : [''];
  return items.every((item) => WORD.test(item)) ? items : undefined;
}

function readBlock(lines: readonly string[]): YamlValue | undefined {
  if (lines.length === 0) return undefined;
  if (!lines.every((line) => line.startsWith('  - '))) return readMapping(lines, '  ');
  const items = lines.map((line) => line.slice('  - '.length));
  return items.every((item) => WORD.test(item)) ? items : undefined;
}

/**
 * Compares docs/reference/limits.md with the code. Each row ends in a comment that names its constants, such as
 * `<!-- quotas:MAX_KEYS,MAX_WAIT_MS config:PER_USER.connections -->`: source files without their directory, and
 * declarations or properties in them. `a:X*b:Y` is a product. `~25` exempts a number that no constant holds.
 */
import type { NumericConstant } from './constants.ts';

interface Quantity {
  readonly text: string;
  readonly number: number;
  /** The values that a constant may have for this quantity, such as 2 or 2000 for `2 s`. */
  readonly values: readonly number[];
}

const SECONDS: Readonly<Record<string, number>> = { s: 1, min: 60, minutes: 60, h: 3_600, hour: 3_600, hours: 3_600 };
const FACTORS: Readonly<Record<string, number>> = {
  KiB: 2 ** 10,
  MiB: 2 ** 20,
  Mi: 2 ** 20,
  GiB: 2 ** 30,
  MB: 1e6,
  million: 1e6,
};
/** In `0.5 to 30 s`, the unit applies to both numbers. */
const QUANTITY = /(\d+(?:,\d{3})*(?:\.\d+)?)(?=(?: to [\d,.]+)? ?(\/min|per minute|\w+)?)/g;

function readQuantities(cell: string): readonly Quantity[] {
  const text = cell
    .replaceAll(/`[^`]*`/g, '')
    .replaceAll(/\b1 (?:[a-z]+ )*per minute/g, '60 s')
    .replaceAll(/\b1 per\b/g, 'per');
  return [...text.matchAll(QUANTITY)].map(([, digits = '', unit = '']) => {
    const number = Number(digits.replaceAll(',', ''));
    return { text: `${digits} ${unit}`.trim(), number, values: possibleValues(number, unit) };
  });
}

function possibleValues(number: number, unit: string): readonly number[] {
  if (unit === '/min' || unit === 'per minute') return [number, number / 60];
  if (unit === 'days') return [number, number * 86_400, number * 86_400_000];
  const seconds = SECONDS[unit];
  // "One every 4 s" is a rate of 0.25 per second.
  if (seconds !== undefined) return [number * seconds, number * seconds * 1_000, 1 / (number * seconds)];
  return [number * (FACTORS[unit] ?? 1)];
}

function isAmong({ values }: Quantity, constants: readonly number[]): boolean {
  return values.some((value) => constants.some((constant) => Math.abs(constant - value) < 1e-9));
}

/** Returns the values of `file:NAME`, or of a product of such references. */
function resolve(reference: string, read: ReadConstants): readonly number[] {
  return reference.split('*').reduce<readonly number[]>(
    (products, factor) => {
      const [file = '', name = ''] = factor.split(':');
      const constants = read(file).filter(({ path }) => `.${path.join('.')}.`.includes(`.${name}.`));
      return products.flatMap((product) => constants.map(({ value }) => product * value));
    },
    [1],
  );
}

function checkRow(cell: string, references: readonly string[], read: ReadConstants): readonly string[] {
  const quantities = readQuantities(cell);
  const computed = references.filter((each) => each.startsWith('~')).map((each) => Number(each.slice(1)));
  const sources = references
    .filter((each) => !each.startsWith('~'))
    .flatMap((each) => each.replaceAll(',', ` ${each.split(':')[0]}:`).split(' '))
    .map((reference) => ({ reference, values: resolve(reference, read) }));
  const unmatched = sources.flatMap(({ reference, values }) => {
    if (values.length === 0) return `${reference} does not exist; name the constant's current file and name`;
    if (quantities.some((quantity) => isAmong(quantity, values))) return [];
    return `${reference} is ${values.join(' or ')}, but the page says "${cell}"`;
  });
  const all = sources.flatMap(({ values }) => values);
  const unsourced = quantities.filter((quantity) => !computed.includes(quantity.number) && !isAmong(quantity, all));
  return [...unmatched, ...unsourced.map(({ text }) => `no constant that the row names has the value "${text}"`)];
}

/** Returns the constants of all source files with this name. */
type ReadConstants = (file: string) => readonly NumericConstant[];

/** Returns one line for each difference between the page's tables of limits and the code. */
export function checkLimits(page: string, read: ReadConstants): readonly string[] {
  const tables = page.split('\n\n').filter((block) => /^\| Limit \| Value \|/i.test(block));
  return tables.flatMap((table) =>
    table
      .trim()
      .split('\n')
      .slice(2)
      .flatMap((row) => {
        const [, label = '', cell = ''] = row.split('|').map((each) => each.trim());
        const references = /<!-- (.*) -->/.exec(row)?.[1]?.split(' ') ?? [];
        return checkRow(cell, references, read).map((problem) => `${label}: ${problem}`);
      }),
  );
}

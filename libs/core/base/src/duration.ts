const SECOND = 1_000;
const MINUTE = 60 * SECOND;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;

const UNITS: readonly (readonly [names: RegExp, ms: number])[] = [
  [/^(?:ms|msecs?|milliseconds?)$/, 1],
  [/^(?:s|secs?|seconds?)$/, SECOND],
  [/^(?:m|mins?|minutes?)$/, MINUTE],
  [/^(?:h|hrs?|hours?)$/, HOUR],
  [/^(?:d|days?)$/, DAY],
  [/^(?:w|weeks?)$/, 7 * DAY],
];
const MAX_LENGTH = 100;

/**
 * Parses a duration such as `500ms`, `90s`, `12h`, `1h30m`, `1.5h`, `7d` or `2 weeks` into whole milliseconds. Returns
 * undefined for anything else. A number other than 0 needs a unit, because each caller has its own default unit.
 */
export function parseDuration(text: string): number | undefined {
  const trimmed = text.trim().toLowerCase();
  if (trimmed === '0') return 0;
  if (trimmed === '' || trimmed.length > MAX_LENGTH) return undefined;
  const term = /(\d+(?:\.\d+)?|\.\d+) *([a-z]+) */y;
  let total = 0;
  while (term.lastIndex < trimmed.length) {
    const [, amount, name = ''] = term.exec(trimmed) ?? [];
    const unit = UNITS.find(([names]) => names.test(name));
    if (unit === undefined) return undefined;
    total += Number(amount) * unit[1];
  }
  const ms = Math.round(total);
  // Reject a positive duration that rounds to 0, because many settings treat 0 as "disabled".
  return Number.isSafeInteger(ms) && (ms > 0 || total === 0) ? ms : undefined;
}

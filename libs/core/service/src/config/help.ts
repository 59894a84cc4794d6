import type { ConfigKey } from './key.ts';
import { isMilliseconds } from './values.ts';

interface HelpSubject {
  readonly service: string;
  readonly version: string;
  readonly summary: string;
}

const BUILT_IN = [
  ['-c, --config FILE', 'YAML file with any of the keys below (XYLEM_CONFIG)'],
  ['    --exit-on-stdin-end', 'shut down gracefully when standard input closes (for use as a child process)'],
  ['    --version', 'print the version'],
  ['-h, --help', 'show this help'],
] as const;

export function helpText(subject: HelpSubject, keys: readonly ConfigKey[]): string {
  const rows = keys.map((key) => [`    --${key.flag} ${placeholder(key)}`.trimEnd(), describe(key)] as const);
  const width = Math.max(...[...BUILT_IN, ...rows].map(([left]) => left.length));
  const table = (lines: readonly (readonly [string, string])[]): string[] => {
    return lines.map(([left, right]) => `  ${left.padEnd(width)}  ${right}`.trimEnd());
  };
  // Prefer a nested, multi-word key as the example, because it best shows how flag, variable and file names differ.
  const first = keys.find(({ path, name }) => path.length > 1 && /[A-Z]/.test(name));
  return [
    `${subject.service} ${subject.version}: ${subject.summary}`,
    '',
    `Usage: ${subject.service} [--config FILE] [--KEY VALUE]...`,
    '',
    'Options',
    ...table(BUILT_IN),
    '',
    'Configuration',
    ...table(rows),
    '',
    ...(first === undefined
      ? []
      : [
          `Flags (--${first.flag}) override environment variables (${first.variable}), which override the file (${first.name}).`,
        ]),
    'Durations: milliseconds, or with a unit (30s, 15m, 12h, 7d); with a unit, the name may omit its Ms or -ms suffix.',
    'Lists: separate values with commas, or repeat the flag. Secrets are read from files only.',
    'Exit status: 0 clean shutdown, 1 runtime error, 2 invalid configuration, 70 internal error.',
    '',
  ].join('\n');
}

function placeholder(key: ConfigKey): string {
  if (key.choices.length > 0) return key.choices.join('|');
  switch (key.type) {
    case 'boolean':
      return '';
    case 'number':
      return isMilliseconds(key) ? 'DURATION' : 'NUMBER';
    case 'list':
      return 'A,B,...';
    case 'structure':
      return 'YAML';
    case 'string':
      return 'VALUE';
  }
}

function describe(key: ConfigKey): string {
  const note = key.required
    ? '(required)'
    : key.fallback === undefined || key.fallback === ''
      ? ''
      : `(default ${key.fallback})`;
  return [key.description, note].filter((text) => text !== '').join(' ');
}

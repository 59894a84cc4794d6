import { parseArgs } from 'node:util';

import { parseShard, type Shard } from './test-files.ts';

/** The command line of every command that runs tests. */
export interface TestArguments {
  /** Parts of the paths of the files to run. Without any, the whole suite runs. */
  readonly patterns: readonly string[];
  readonly shard?: Shard | undefined;
  /** Any text, which selects an order of the files and the cases of property tests. */
  readonly shuffle?: string | undefined;
  /** Gives every file a process of its own. */
  readonly alone?: boolean | undefined;
  /** Permits installing Debian packages on this machine. */
  readonly install?: boolean | undefined;
  /** A file that receives the results as JSON, in place of the printed summary. */
  readonly results?: string | undefined;
}

const OPTIONS = {
  shard: { type: 'string' },
  shuffle: { type: 'string' },
  alone: { type: 'boolean' },
  install: { type: 'boolean' },
  results: { type: 'string' },
} as const;
const USAGE = "[-- [--shard <n>/<count>] [--shuffle <seed>] [--alone] [--install] [<part of a test file's path>...]]";

/** Prints the usage and exits with status 2 if the arguments are invalid. */
export function readTestArguments(command: string, args: readonly string[]): TestArguments {
  try {
    const { values, positionals } = parseArgs({ args, options: OPTIONS, allowPositionals: true });
    const shard = parseShard(values.shard ?? '1/1');
    if (shard === undefined) throw new Error(`--shard needs a value such as 2/6, not "${values.shard}"`);
    return { ...values, shard, patterns: positionals };
  } catch (error) {
    console.error(`${error instanceof Error ? error.message : String(error)}\nUsage: ${command} ${USAGE}`);
    return process.exit(2);
  }
}

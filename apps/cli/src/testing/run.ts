import { spawn } from 'node:child_process';
import type { ChildProcessByStdio } from 'node:child_process';
import { once } from 'node:events';
import type { Readable, Writable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import { setClientTransport } from '@xylem/net';
import { describeFailure } from '../program/base-program.ts';
import { createProgram } from '../program/program.ts';
import { loadFeatures } from '../features.ts';

export const FEATURES = await loadFeatures('all');

export const BIN = fileURLToPath(new URL('../../bin/xylem.js', import.meta.url));

/** The output and exit status of a command. */
export interface CliResult {
  readonly status: number | null;
  readonly out: string;
  readonly err: string;
}

/**
 * Starts `xylem` as a child process with a minimal environment plus `env`. Uses the packaged executable if a full test
 * run has built it.
 */
export function startXylem(
  args: readonly string[],
  env: NodeJS.ProcessEnv,
): ChildProcessByStdio<Writable, Readable, Readable> {
  const { PATH, NODE_COMPILE_CACHE, SHIPPED_XYLEM } = process.env;
  return spawn(SHIPPED_XYLEM ?? process.execPath, SHIPPED_XYLEM === undefined ? [BIN, ...args] : args, {
    stdio: ['pipe', 'pipe', 'pipe'],
    env: { PATH, NODE_COMPILE_CACHE, ...env },
  });
}

/** Runs `xylem` as a child process and waits for it to exit. */
export async function runXylem(args: readonly string[], env: NodeJS.ProcessEnv, input = ''): Promise<CliResult> {
  const child = startXylem(args, env);
  child.stdin.on('error', () => undefined);
  child.stdin.end(input);
  const [out, err] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')]);
  return { status: child.exitCode, out, err };
}

/**
 * Runs a command in this process, which is faster. Suitable only for commands that do not use standard input or output
 * directly.
 */
export async function runCommand(args: readonly string[]): Promise<CliResult> {
  let [out, err] = ['', ''];
  const terminal = {
    out: (shown: string) => void (out += shown),
    note: (shown: string) => void (err += shown),
    color: false,
    rows: undefined,
  };
  try {
    await createProgram(terminal, FEATURES).parseAsync(args, { from: 'user' });
    // Some commands report their result through process.exitCode.
    const status = Number(process.exitCode ?? 0);
    process.exitCode = undefined;
    return { status, out, err };
  } catch (error) {
    const { status, text: reason } = describeFailure(error);
    return { status, out, err: err + reason };
  } finally {
    // A command chooses the transport of the whole process, which later test files share.
    setClientTransport(undefined);
  }
}

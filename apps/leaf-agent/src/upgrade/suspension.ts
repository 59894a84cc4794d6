/**
 * Replaces the supervisor's process with a shell while an agent runs, and reads what the shell reports afterwards. An
 * idle Node.js process would need almost as much memory as the agent. The process ID stays the same throughout.
 */
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { constants } from 'node:os';
import * as z from 'zod';
import { ENDED_VARIABLE, SUSPENDED_VARIABLE } from './variables.ts';

const SHELL = '/bin/sh';
/** The environment variable that passes the script to the shell. As an argument, it would fill the output of `ps`. */
const SCRIPT_VARIABLE = 'SCRIPT_FOR_XYLEM';
/** Linux refuses a longer environment variable, and Node aborts if execve(2) fails. */
const MAX_VARIABLE_BYTES = 131_000;
const PREPARE_TIMEOUT_MS = 10_000;

/**
 * The state that a suspended supervisor needs in order to resume. Another version may be installed meanwhile, so fields
 * can be added but never changed.
 */
const suspendedSchema = z.object({
  identityDirectory: z.string(),
  stopDeadlineMs: z.number(),
  isSocketInherited: z.boolean(),
  /** On the system's monotonic clock. */
  startedAtMs: z.number(),
  trial: z
    .object({ nonce: z.string(), reconnectTimeoutMs: z.number(), build: z.object({ sha256: z.string() }) })
    .optional(),
});

type Suspended = z.output<typeof suspendedSchema>;

export interface AgentExit {
  readonly status: number;
  readonly signal?: string | null;
  /** Completes the sentence "version 1.2.0 ...". */
  readonly cause: string;
}

/** A run of the agent that ended while the supervisor was suspended. */
export interface EndedRun extends Suspended {
  readonly exit: AgentExit;
  readonly elapsedMs: number;
  readonly wasStopped: boolean;
}

export function canSuspend(): boolean {
  return process.platform === 'linux' && process.execve !== undefined && existsSync(SHELL);
}

/** Creates a named pipe. Throws if the shell, or a program that the supervisor's script uses, cannot run. */
export function prepareShell(pipe: string): void {
  const script = 'command -p sleep 0 && command -p rm -f "$0" && command -p mkfifo -m 600 "$0" && : </proc/$$/status';
  execFileSync(SHELL, ['-c', script, pipe], { stdio: 'pipe', timeout: PREPARE_TIMEOUT_MS });
}

/** Replaces this process with a shell that runs `script`. Never returns, but may throw. */
export function suspend(script: string, suspended: Omit<Suspended, 'startedAtMs'>, env: NodeJS.ProcessEnv): void {
  if (Buffer.byteLength(script) > MAX_VARIABLE_BYTES) throw new Error('the command line is too long');
  const variables = {
    ...env,
    [SCRIPT_VARIABLE]: `unset ${SCRIPT_VARIABLE}\n${script}`,
    [SUSPENDED_VARIABLE]: JSON.stringify({ ...suspended, startedAtMs: readClock() }),
  };
  process.execve?.(SHELL, ['sh', '-c', `eval "$${SCRIPT_VARIABLE}"`, 'xylem-supervisor'], variables);
}

/**
 * If the waiting shell started this process, returns how the agent's run ended. Removes the shell's variables from
 * `env`.
 */
export function takeEndedRun(env: NodeJS.ProcessEnv): EndedRun | undefined {
  const [ended, text] = [env[ENDED_VARIABLE], env[SUSPENDED_VARIABLE]];
  for (const name of [ENDED_VARIABLE, SUSPENDED_VARIABLE]) Reflect.deleteProperty(env, name);
  if (ended === undefined || text === undefined) return undefined;
  const suspended = suspendedSchema.parse(JSON.parse(text));
  const elapsedMs = readClock() - suspended.startedAtMs;
  return { ...suspended, exit: parseStatus(Number.parseInt(ended)), elapsedMs, wasStopped: ended.endsWith(' stopped') };
}

export function describeExit(status: number | null, signal: string | null): AgentExit {
  return { status: status ?? 1, signal, cause: signal ? `was killed by ${signal}` : `exited with status ${status}` };
}

function parseStatus(status: number): AgentExit {
  if (status === 126) return { status: 1, cause: 'could not start: it cannot be executed' };
  if (status === 127)
    return { status: 1, cause: 'could not start: the executable, its loader or a library was not found' };
  const [signal] = Object.entries(constants.signals).find(([, number]) => number === status - 128) ?? [];
  return signal === undefined ? describeExit(status, null) : describeExit(null, signal);
}

function readClock(): number {
  return Number(process.hrtime.bigint() / 1_000_000n);
}

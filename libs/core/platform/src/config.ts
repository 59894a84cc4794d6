import { homedir } from 'node:os';
import { posix, win32 } from 'node:path';

export interface SystemProgramResult {
  /** Exit status, or null if the program could not be started, was killed or timed out. */
  readonly status: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

/** Access to an operating system's environment and programs. Tests replace it to simulate another system. */
export interface OperatingSystem {
  readonly platform: NodeJS.Platform;
  home(): string;
  /** Reads an environment variable. An empty value is treated as unset. */
  variable(name: string): string | undefined;
  /** Runs a program without a shell. Never rejects. */
  run(program: string, args: readonly string[]): Promise<SystemProgramResult>;
  /** Like `run`, but blocks. Never throws. */
  runSync(program: string, args: readonly string[]): SystemProgramResult;
}

/** Long enough for launchctl to wait for a service to drain. */
const PROGRAM_TIMEOUT_MS = 60_000;
const PROGRAM_OPTIONS = { timeout: PROGRAM_TIMEOUT_MS, maxBuffer: 2 ** 25, windowsHide: true } as const;

/**
 * The system that this process runs on. node:child_process is loaded only when a program is first run, so that a Linux
 * agent need not load it.
 */
export const THIS_SYSTEM: OperatingSystem = {
  platform: process.platform,
  home: homedir,
  variable(name) {
    const value = process.env[name];
    return value?.trim() === '' ? undefined : value;
  },
  run: (program, args) =>
    new Promise((resolve) => {
      const { execFile } = process.getBuiltinModule('node:child_process');
      execFile(program, args, PROGRAM_OPTIONS, (error, stdout, stderr) => {
        const status = error === null ? 0 : typeof error.code === 'number' ? error.code : null;
        resolve({ status, stdout, stderr: status === null ? (error?.message ?? stderr) : stderr });
      }).stdin?.end();
    }),
  runSync(program, args) {
    const { spawnSync } = process.getBuiltinModule('node:child_process');
    const result = spawnSync(program, args, { ...PROGRAM_OPTIONS, encoding: 'utf8' });
    return result.error === undefined ? result : { status: null, stdout: '', stderr: result.error.message };
  },
};

/** Joins path segments by the rules of the system. */
export function joinSystemPath({ platform }: OperatingSystem, ...segments: readonly string[]): string {
  return (platform === 'win32' ? win32 : posix).join(...segments);
}

/** Returns the absolute path of a program in System32. A bare name would also match a file in the working directory. */
export function windowsProgram(name: string, system: OperatingSystem): string {
  return win32.join(system.variable('SystemRoot') ?? 'C:\\Windows', 'System32', `${name}.exe`);
}

/** Returns the standard output of a program that succeeded. Otherwise throws an Error with the program's message. */
export function requireProgramSuccess(name: string, { status, stdout, stderr }: SystemProgramResult): string {
  if (status === 0) return stdout;
  const [reason = ''] = (stderr.trim() || stdout.trim()).split(/\r?\n/);
  throw new Error(`${name} failed: ${reason || `exit status ${String(status)}`}`);
}

/**
 * Makes a service use jemalloc, which returns the memory of closed connections to the system. glibc's allocator retains
 * most of that memory.
 */
export const JEMALLOC_VARIABLES = {
  LD_PRELOAD: 'libjemalloc.so.2',
  MALLOC_CONF: 'background_thread:true,narenas:1',
} as const;

let allocatorVariables: NodeJS.ProcessEnv = {};

/** Removes the jemalloc variables from the environment, so that child processes do not inherit them. */
export function hideAllocatorVariables(): void {
  const { LD_PRELOAD, MALLOC_CONF } = process.env;
  if (LD_PRELOAD !== JEMALLOC_VARIABLES.LD_PRELOAD) return;
  allocatorVariables = { LD_PRELOAD, ...(MALLOC_CONF !== undefined && { MALLOC_CONF }) };
  delete process.env['LD_PRELOAD'];
  delete process.env['MALLOC_CONF'];
}

/** Returns the environment for another process of this service, which uses the same allocator. */
export function environmentWithAllocator(): NodeJS.ProcessEnv {
  return { ...process.env, ...allocatorVariables };
}

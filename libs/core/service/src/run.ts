import { writeSync } from 'node:fs';
import { constants } from 'node:os';
import { errorMessage, escapeUnprintable } from '@xylem/base';
import { withDeadline } from '@xylem/net';
import { hideAllocatorVariables, serviceStopSignals } from '@xylem/platform';
import type { ConfigResult } from './config/config.ts';

/** Exit statuses shared by all Xylem processes. 70 is EX_SOFTWARE from sysexits.h. */
export const EXIT = { ok: 0, operating: 1, configuration: 2, internal: 70 } as const;

/** An environmental failure, such as a port in use or an unreachable store. The message includes the remedy. */
export class OperatingError extends Error {
  constructor(message: string, options?: ErrorOptions) {
    super(message, options);
    this.name = 'OperatingError';
  }
}

export interface RunningService {
  /** Shuts down gracefully: announces the drain, waits for open work and releases resources. Called once. */
  stop(): Promise<void>;
  /** Leaves open work to the next process instead of waiting for it. Called once, in place of `stop`. */
  handOver?(): Promise<void>;
}

export interface ServiceOptions<Config> {
  /** Command name used in messages, such as `xylem registry`. */
  readonly name: string;
  readonly load: () => ConfigResult<Config>;
  /** Starts the service. On rejection only the error's message is printed, so it should be one clear line. */
  readonly start: (config: Config) => Promise<RunningService>;
  /**
   * Reports whether a startup error was caused by the configuration or a file that it refers to. Such errors exit with
   * status 2, because a restart cannot fix them. By default, no error is treated this way.
   */
  readonly isConfiguration?: (error: unknown) => boolean;
  /** Time allowed for `stop` before the process exits with status 1. Default 40 s, above the default drain deadline. */
  readonly stopDeadlineMs?: (config: Config) => number;
  /**
   * Resolves when the service should hand its work over to a new process. A service without `handOver` stops normally.
   */
  readonly handOverWanted?: Promise<void>;
  /**
   * Resolves when the service should stop, for a process that another process controls. If set, no signal handlers are
   * installed and no slow-shutdown notice is printed.
   */
  readonly stopWanted?: Promise<void>;
}

const STOP_DEADLINE_MS = 40_000;
/** Delay before a slow shutdown prints a progress notice. */
const STOP_NOTICE_MS = 1_000;

/**
 * Runs a service process: loads the configuration, starts the service and handles signals. The first SIGINT or SIGTERM
 * starts a graceful shutdown; the second exits immediately with 128 + the signal number. Never returns.
 */
export async function runService<Config>(options: ServiceOptions<Config>): Promise<never> {
  trapUncaughtErrors(options.name);
  hideAllocatorVariables();
  const outcome = options.load();
  if (outcome.kind === 'shown') return exitWithMessage(EXIT.ok, 1, outcome.text);
  if (outcome.kind === 'invalid') return exitWithMessage(EXIT.configuration, 2, outcome.text);
  for (const warning of outcome.warnings ?? [])
    process.stderr.write(`${options.name}: warning: ${escapeUnprintable(warning)}\n`);
  const handOverWanted = options.handOverWanted?.then(() => 'hand-over' as const) ?? [];
  const stopWanted = Promise.race([options.stopWanted ?? trapStop(outcome.exitOnStdinEnd), handOverWanted].flat());
  let service: RunningService;
  try {
    service = await Promise.race([options.start(outcome.config), stopWanted.then(() => undefined)]).then((started) => {
      // A stop was requested during startup. There are no user connections to drain yet.
      return started ?? process.exit(EXIT.ok);
    });
  } catch (error) {
    return failed(options.name, error, options.isConfiguration?.(error) === true ? EXIT.configuration : EXIT.operating);
  }
  const isHandover = (await stopWanted) === 'hand-over';
  const end = (): Promise<void> => (isHandover ? service.handOver?.() : undefined) ?? service.stop();
  return stop(options, end, options.stopDeadlineMs?.(outcome.config) ?? STOP_DEADLINE_MS);
}

async function stop(
  { name, stopWanted }: Pick<ServiceOptions<never>, 'name' | 'stopWanted'>,
  end: () => Promise<void>,
  deadlineMs: number,
): Promise<never> {
  const text = `${name}: waiting up to ${Math.ceil(deadlineMs / 1_000)} s for open connections to close; press Ctrl-C again to exit now\n`;
  if (stopWanted === undefined) setTimeout(() => process.stderr.write(text), STOP_NOTICE_MS).unref();
  try {
    const result = await withDeadline(end(), deadlineMs, () => 'late');
    if (result === 'late') return exitWithMessage(EXIT.operating, 2, `${name}: did not stop within ${deadlineMs} ms\n`);
  } catch (error) {
    return failed(name, error);
  }
  return process.exit(EXIT.ok);
}

/** Resolves on the first signal or when standard input closes. A second signal exits the process. */
function trapStop(exitOnStdinEnd: boolean): Promise<'stop'> {
  const { promise, resolve } = Promise.withResolvers<'stop'>();
  let signals = 0;
  for (const signal of serviceStopSignals()) {
    process.on(signal, () => {
      signals += 1;
      if (signals > 1) process.exit(128 + constants.signals[signal]);
      resolve('stop');
    });
  }
  if (exitOnStdinEnd) {
    process.stdin.on('end', () => resolve('stop'));
    process.stdin.on('error', () => resolve('stop'));
    process.stdin.resume();
  }
  return promise;
}

/** Makes uncaught errors exit the process after writing one JSON log line to stderr. */
function trapUncaughtErrors(name: string): void {
  const report = (event: string) => (error: unknown) => {
    const printable = error instanceof Error ? { error: error.message, stack: error.stack } : { error: String(error) };
    const line = { time: new Date().toISOString(), level: 'fatal', service: name, event, ...printable };
    exitWithMessage(EXIT.internal, 2, `${JSON.stringify(line)}\n`);
  };
  process.on('uncaughtException', report('process.uncaught_exception'));
  process.on('unhandledRejection', report('process.unhandled_rejection'));
}

function failed(name: string, error: unknown, status: number = EXIT.operating): never {
  const isBug = !(error instanceof Error) || error instanceof TypeError || error instanceof ReferenceError;
  const message = errorMessage(error);
  const stack = isBug && error instanceof Error ? `\n${error.stack ?? ''}` : '';
  return exitWithMessage(isBug ? EXIT.internal : status, 2, `${name}: ${escapeUnprintable(message)}${stack}\n`);
}

/** Writes `text` and exits. The write is synchronous so that no output is lost. */
function exitWithMessage(status: number, descriptor: 1 | 2, text: string): never {
  try {
    writeSync(descriptor, text);
  } catch {
    // The reader has closed the pipe.
  }
  process.exit(status);
}

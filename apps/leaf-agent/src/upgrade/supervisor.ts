/**
 * If remote upgrades are enabled, the supervisor runs the agent as a child process. Rollbacks are decided here, in the
 * installed executable, so they do not depend on any code of the new build.
 */
import type { ChildProcess } from 'node:child_process';
import { createHash } from 'node:crypto';
import { createReadStream, statSync } from 'node:fs';
import { dirname, resolve as resolvePath } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { errorMessage } from '@xylem/base';
import { makeDirectory } from '@xylem/platform';
import { EXIT, OperatingError } from '@xylem/service';
import type { RunningService } from '@xylem/service';
import { VERSION } from '@xylem/service/version';
import { SupervisorSocket } from '../handover/supervisor-socket.ts';
import { failProbation, markRunning, recordCrash, startProbation } from './probation.ts';
import { UpgradeDirectory } from './upgrade-directory.ts';
import type { StoredBuild, UpgradeState } from './upgrade-directory.ts';
import { canSuspend, describeExit, prepareShell, suspend } from './suspension.ts';
import type { AgentExit, EndedRun } from './suspension.ts';
import { RETIRED_SIGNAL, SUPERVISED_VARIABLE, SUPERVISOR_VARIABLE } from './variables.ts';
import { renderWaitingScript } from './waiting-script.ts';

export interface AgentSupervisorOptions {
  readonly identityDirectory: string;
  /** The command that starts the installed agent, without its flags. */
  readonly installed: readonly string[];
  readonly flags: readonly string[];
  readonly env: NodeJS.ProcessEnv;
  readonly warn: (text: string) => void;
  /** Called with the agent's exit status if it exits for any reason other than an upgrade or `stop`. */
  readonly onExit: (status: number) => void;
  /** If set, a shell may replace this whole process while the agent runs. */
  readonly suspension?: { readonly stopDeadlineMs: number; readonly ended: EndedRun | undefined };
}

/** The agent drains when its standard input closes. Unlike a signal, this also works if the supervisor is killed. */
const STOP_FLAG = '--exit-on-stdin-end';
/** How long a build may take to hand its connections over after failing its trial. The process is then killed. */
const TRIAL_HANDOVER_MS = 5_000;

export class AgentSupervisor implements RunningService {
  readonly #options: AgentSupervisorOptions;
  readonly #directory: UpgradeDirectory;
  readonly #socket: SupervisorSocket;
  readonly #finished: Promise<void>;
  #child: ChildProcess | undefined;
  /** Set after a failed write: the state that could not be stored, and the state that was on disk at the time. */
  #unsaved: { readonly state: UpgradeState; readonly stored: UpgradeState } | undefined;
  #isStopping = false;
  #hasFailedToSuspend = false;

  /** Starts the agent. Throws an OperatingError if the state directory belongs to another user. */
  constructor(options: AgentSupervisorOptions) {
    this.#options = options;
    this.#directory = new UpgradeDirectory(options.identityDirectory);
    for (const path of [dirname(this.#directory.path), this.#directory.path]) assertOwned(path);
    try {
      makeDirectory(this.#directory.path, 0o700);
    } catch (error) {
      options.warn(`cannot create ${this.#directory.path}, which upgrades need: ${errorMessage(error)}`);
    }
    this.#socket = new SupervisorSocket(options, options.suspension?.ended?.isSocketInherited === false);
    this.#finished = this.#supervise().catch((error: unknown) => {
      options.warn(`cannot supervise the agent: ${errorMessage(error)}`);
      options.onExit(1);
    });
  }

  stop(): Promise<void> {
    this.#isStopping = true;
    this.#child?.stdin?.end();
    return this.#finished;
  }

  /**
   * Tells the agent to park its connections for the next supervisor. The agent drains instead if the handover socket
   * does not outlive this supervisor.
   */
  handOver(): Promise<void> {
    if (!this.#socket.isInherited || !this.#socket.askToHandOver(this.#child)) return this.stop();
    this.#isStopping = true;
    return this.#finished;
  }

  /** Ends the agent without draining it. */
  kill(): void {
    this.#child?.kill('SIGKILL');
  }

  async #supervise(): Promise<void> {
    const ended = this.#options.suspension?.ended;
    let state = ended === undefined ? this.#recover(this.#directory.read()) : this.#resume(ended);
    while (state !== undefined && !this.#isStopping) {
      state = this.#save(markStarted(state));
      const { trial } = state;
      state = this.#judge(trial, await (trial === undefined ? this.#runCurrent(state) : this.#runTrial(trial)));
    }
  }

  /** Returns the state to continue with after the agent has exited, or undefined if the supervisor exits too. */
  #judge(trial: EndedRun['trial'], exit: AgentExit): UpgradeState | undefined {
    const state = this.#load();
    if (trial !== undefined && state.trial?.nonce === trial.nonce)
      return this.#isStopping ? state : this.#rollBack(state, exit.cause);
    const isKept = trial === undefined || state.current?.sha256 === trial.build.sha256;
    const isReplaced = state.trial !== undefined || !isKept;
    const isCrash = !isReplaced && this.#isCrash(exit);
    const next = this.#save(isCrash ? this.#storeCrash(state, exit.cause) : markRunning(state, false, Date.now()));
    if (this.#isStopping || isReplaced || next.current?.sha256 !== state.current?.sha256) return next;
    this.#options.onExit(exit.status);
    return undefined;
  }

  #resume({ trial, exit, elapsedMs, wasStopped }: EndedRun): UpgradeState | undefined {
    this.#isStopping = wasStopped;
    const isLate = trial && elapsedMs >= trial.reconnectTimeoutMs && this.#load().trial?.nonce === trial.nonce;
    const state = this.#judge(trial, isLate ? { ...exit, cause: describeLateness(trial.reconnectTimeoutMs) } : exit);
    if (wasStopped) this.#options.onExit(EXIT.ok);
    return state;
  }

  /**
   * Replaces this process with a shell that runs `command`. If this method returns, the caller must run `command`
   * itself.
   */
  async #suspend(command: readonly string[], { trial, current }: UpgradeState): Promise<void> {
    const { suspension, identityDirectory, installed, flags, env, warn } = this.#options;
    // Do not suspend if there is unsaved state, which would be lost. Do not suspend with STOP_FLAG either, because the
    // shell needs standard input for the handover socket.
    const mustStay = this.#unsaved !== undefined || flags.includes(STOP_FLAG) || this.#hasFailedToSuspend;
    if (suspension === undefined || mustStay || !this.#socket.isOpen || !canSuspend()) return;
    const shared = { stopDeadlineMs: suspension.stopDeadlineMs, isSocketInherited: this.#socket.isInherited };
    const [pipe, stateFile] = [resolvePath(this.#directory.path, 'stdin'), this.#directory.file];
    const script = renderWaitingScript({
      ...shared,
      pipe,
      agent: [...command, ...flags, STOP_FLAG],
      supervisor: [...installed, ...flags],
      // If an earlier release has been installed meanwhile, `--version` keeps that release from starting an agent.
      afterStop: (trial ?? current?.probation) && [...installed, '--version'],
      trial: trial && { stateFile, timeoutMs: trial.reconnectTimeoutMs, handoverMs: TRIAL_HANDOVER_MS },
      discard: this.#socket.planDiscard(),
    });
    try {
      prepareShell(pipe);
      await this.#socket.copyToStandardInput();
      // Let pending signal handlers run first, because replacing the process would lose their signals.
      await nextTurn();
      if (!this.#isStopping) suspend(script, { ...shared, identityDirectory, trial }, env);
    } catch (error) {
      this.#hasFailedToSuspend = true;
      warn(
        `the supervisor stays in memory, because it could not replace itself with a smaller shell process: ${errorMessage(error)}`,
      );
    }
  }

  #isCrash({ status, signal }: AgentExit): boolean {
    // Count SIGKILL as a crash even while stopping: when the kernel kills the agent for lack of memory, systemd stops
    // the supervisor at the same moment.
    return this.#isStopping ? signal === 'SIGKILL' : status !== EXIT.configuration;
  }

  /**
   * Stores a crash. If that fails, rolls back at once: the supervisor exits after each crash, so it could not otherwise
   * detect a crash loop.
   */
  #storeCrash(state: UpgradeState, cause: string): UpgradeState {
    const next = recordCrash(state, cause, Date.now());
    try {
      this.#directory.write(next);
      return this.#warnOfRollback(state, next);
    } catch (error) {
      const uncounted = `${cause}, and its crashes cannot be counted: ${errorMessage(error)}`;
      return this.#warnOfRollback(state, failProbation(next, uncounted));
    }
  }

  #warnOfRollback(state: UpgradeState, next: UpgradeState): UpgradeState {
    if (next.current?.sha256 !== state.current?.sha256)
      this.#options.warn(`${next.outcome?.detail}; rolling back to ${next.current?.version ?? VERSION}`);
    return next;
  }

  /** Handles what happened while the supervisor was not running: an interrupted trial or run, or a new installed version. */
  #recover(stored: UpgradeState): UpgradeState {
    if (stored.installedVersion !== VERSION) {
      if (stored.current !== undefined)
        this.#options.warn(`version ${VERSION} was installed, and replaces the downloaded ${stored.current.version}`);
      return { installedVersion: VERSION };
    }
    if (stored.trial?.isStarted === true) return this.#rollBack(stored, 'was stopped before it had connected');
    const wasKilled = stored.trial === undefined && stored.current?.probation?.isRunning === true;
    if (!wasKilled) return stored;
    return this.#warnOfRollback(stored, recordCrash(stored, 'ended together with its supervisor', Date.now()));
  }

  #rollBack({ trial, ...state }: UpgradeState, cause: string): UpgradeState {
    const detail = `version ${trial?.build.version} ${cause}`;
    this.#options.warn(`${detail}; rolling back to ${state.current?.version ?? VERSION}`);
    return { ...state, outcome: { nonce: trial?.nonce ?? '', phase: 'rolled-back', detail } };
  }

  /** Deletes unused builds and stores the state. A full disk must not keep the agent from starting. */
  #save(state: UpgradeState): UpgradeState {
    const steps = [() => this.#directory.prune([state.current, state.trial?.build]), () => this.#write(state)];
    for (const step of steps) {
      try {
        step();
      } catch (error) {
        this.#options.warn(`cannot update ${this.#directory.path}: ${errorMessage(error)}`);
      }
    }
    return state;
  }

  #write(state: UpgradeState): void {
    this.#unsaved = undefined;
    try {
      this.#directory.write(state);
    } catch (error) {
      this.#unsaved = { state, stored: this.#directory.read() };
      throw error;
    }
  }

  /**
   * Reads the state file. If a save failed and the file has not changed since, returns the unsaved state instead,
   * because using the outdated file would repeat a rollback forever.
   */
  #load(): UpgradeState {
    const stored = this.#directory.read();
    return this.#unsaved !== undefined && isDeepStrictEqual(stored, this.#unsaved.stored)
      ? this.#unsaved.state
      : stored;
  }

  async #runCurrent({ current, ...state }: UpgradeState): Promise<AgentExit> {
    if (current === undefined || (await this.#isIntact(current))) {
      const command = current ? [this.#directory.executable(current), 'leaf-agent'] : this.#options.installed;
      await this.#suspend(command, { current });
      return this.#run(command, 'current');
    }
    this.#options.warn(`the downloaded version ${current.version} is missing or damaged; running ${VERSION} instead`);
    return this.#runCurrent(this.#save(state));
  }

  async #runTrial(trial: NonNullable<UpgradeState['trial']>): Promise<AgentExit> {
    const { build, nonce, reconnectTimeoutMs } = trial;
    if (!(await this.#isIntact(build))) return { status: 1, cause: 'is missing or damaged' };
    const command = [this.#directory.executable(build), 'leaf-agent'];
    await this.#suspend(command, { trial });
    let late: string | undefined;
    let timer = setTimeout(() => {
      if (this.#directory.read().trial?.nonce !== nonce) return;
      late = describeLateness(reconnectTimeoutMs);
      if (this.#socket.askToHandOver(this.#child)) timer = setTimeout(() => this.kill(), TRIAL_HANDOVER_MS);
      else this.kill();
    }, reconnectTimeoutMs);
    const exit = await this.#run(command, 'trial');
    clearTimeout(timer);
    return { ...exit, cause: late ?? exit.cause };
  }

  async #isIntact(build: StoredBuild): Promise<boolean> {
    const path = this.#directory.executable(build);
    const hash = createHash('sha256');
    try {
      for await (const chunk of createReadStream(path)) hash.update(chunk as Buffer);
    } catch {
      // Treat an unreadable build as missing.
      return false;
    }
    return hash.digest('hex') === build.sha256;
  }

  #run([program = '', ...args]: readonly string[], role: 'current' | 'trial'): Promise<AgentExit> {
    if (this.#isStopping) return Promise.resolve({ status: 0, cause: 'was not started' });
    const flags = [...this.#options.flags.filter((flag) => flag !== STOP_FLAG), STOP_FLAG];
    const { promise, resolve } = Promise.withResolvers<AgentExit>();
    const failed = (error: unknown): void => resolve({ status: 1, cause: `could not start: ${errorMessage(error)}` });
    const retired = (): void => resolve(describeExit(0, null));
    if (this.#socket.isOpen) process.on(RETIRED_SIGNAL, retired);
    try {
      const env = { ...this.#options.env, [SUPERVISED_VARIABLE]: role, [SUPERVISOR_VARIABLE]: String(process.pid) };
      this.#child = this.#socket.spawn(program, [...args, ...flags], env);
      this.#child.stdin?.on('error', () => undefined);
      this.#child.on('error', failed);
      this.#child.once('exit', (status, signal) => resolve(describeExit(status, signal)));
    } catch (error) {
      failed(error);
    }
    return promise.finally(() => process.off(RETIRED_SIGNAL, retired));
  }
}

function describeLateness(timeoutMs: number): string {
  return `did not connect within ${timeoutMs / 1_000} s`;
}

/**
 * Returns the state to store before a build starts: the trial build if there is one, and otherwise the current build.
 */
function markStarted(state: UpgradeState): UpgradeState {
  const { trial, current } = state;
  if (trial === undefined) return markRunning(state, true, Date.now());
  const build = startProbation(trial.build, trial.nonce, current, Date.now());
  return { ...markRunning(state, false, Date.now()), trial: { ...trial, build, isStarted: true } };
}

/** Keeps `sudo xylem leaf-agent` from running a program that the service's unprivileged user could have replaced. */
function assertOwned(path: string): void {
  const uid = process.getuid?.();
  const owner = statSync(path, { throwIfNoEntry: false })?.uid;
  if (uid === undefined || owner === undefined || owner === uid || owner === 0) return;
  throw new OperatingError(
    `upgrade.enabled: ${path} belongs to user ${owner}, and the agent runs programs from it; start the agent as that user`,
  );
}

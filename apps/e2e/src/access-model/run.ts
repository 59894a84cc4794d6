/** Performs steps on a real deployment, and compares what happens with what the oracle expects. */
import { setTimeout as sleep } from 'node:timers/promises';
import { inspect } from 'node:util';
import { errorMessage } from '@xylem/base';

import { requirePackages } from '@xylem/testkit';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { performAction } from './driver/actions.ts';
import { OPENERS } from './driver/attempts.ts';
import type { Observation } from './driver/channel.ts';
import { observeCheck } from './driver/checks.ts';
import { ModelDeployment } from './driver/deployment.ts';
import type { Topology } from './driver/deployment.ts';
import { findDatabaseLeftovers, findUnixLeftovers } from './driver/leftovers.ts';
import { CONTAINER } from './driver/paths/kubectl.ts';
import { findShareLeftovers } from './driver/shares.ts';
import { isWebApp } from './oracle/connections.ts';
import { applyStep, expectStep } from './oracle/oracle.ts';
import { isShare } from './oracle/shares.ts';
import { createState } from './oracle/state.ts';
import type { State } from './oracle/state.ts';
import type { Attempt, Expectation, Fate, RecordingKind, Step } from './oracle/steps.ts';
import { channelOf, databaseOf, dialledFor, isDatabase } from './oracle/world.ts';
import { Tally } from './tally.ts';

/** A sequence of steps. Each step may depend on the oracle's state after the previous one. */
export interface Sequence {
  readonly name: string;
  /** The arguments of `npm run model` that run the sequence again. */
  readonly replay: string;
  readonly steps: (state: State) => Iterable<Step>;
}

export interface RunOptions extends Topology {
  /** How long the deployment may take to agree with the oracle. */
  readonly patienceMs?: number;
  /** Receives a line for each step. */
  readonly trace?: (line: string) => void;
  readonly tally?: Tally;
}

/** These end a process that may hold the latest output of a recorded session. */
const RESTARTS: ReadonlySet<string> = new Set(['restartProxy', 'restartAgent', 'handOverAgent']);
const RETRY_MS = { first: 20, last: 500 } as const;

/** The deployment did not do what the oracle expected. */
class Disagreement extends Error {
  constructor(subject: string, expected: string, seen: string) {
    super(`${subject}\n  expected: ${expected}\n  seen:     ${seen}`);
  }
}

function formatStep(step: Step): string {
  return inspect(step, { depth: null, breakLength: Infinity, compact: true });
}

function formatExpectation({ isAllowed, detail, recording }: Expectation): string {
  if (isAllowed !== true) return 'refused';
  return `allowed${detail === undefined ? '' : ` (${detail})`}${recording === undefined ? '' : `, with ${recording}`}`;
}

function formatObservation(seen: Observation): string {
  if (seen.kind === 'allowed') return `allowed${seen.detail ? ` (${seen.detail})` : ''}`;
  return seen.kind === 'refused' ? `refused: ${seen.why}` : seen.kind;
}

function agrees({ isAllowed, detail }: Expectation, seen: Observation): boolean {
  if (seen.kind !== 'allowed') return seen.kind === 'inconclusive' || isAllowed === false;
  return isAllowed === true && (detail === undefined || detail === seen.detail);
}

export class ModelRun {
  readonly tally: Tally;
  readonly #deployment: ModelDeployment;
  readonly #options: RunOptions;
  readonly #state = createState();
  #hasFailed = false;
  /** Whether the current sequence has logged in to the database. */
  #hasUsedDatabase = false;

  private constructor(deployment: ModelDeployment, options: RunOptions) {
    this.#deployment = deployment;
    this.#options = options;
    this.tally = options.tally ?? new Tally();
  }

  static async start(options: RunOptions = {}): Promise<ModelRun> {
    // The site's owner lists a FIDO key, which needs OpenSSH's software authenticator.
    await requirePackages('openssh-tests');
    return new ModelRun(await ModelDeployment.start(options), options);
  }

  /** Holds the logs and audit files. */
  get directory(): string {
    return this.#deployment.directory;
  }

  /** Resets the deployment and performs the steps. Rejects with a report at the first disagreement. */
  async follow({ name, replay, steps }: Sequence): Promise<void> {
    const history: string[] = [];
    this.#deployment.recordings.forgetEchoes();
    try {
      await this.#perform({ do: 'reset' });
      this.#hasUsedDatabase = false;
      for (const step of steps(this.#state)) {
        const expected = formatExpectation(expectStep(this.#state, step));
        history.push(`${String(history.length + 1).padStart(5)} ${formatStep(step)} ${expected}`);
        const startedAt = performance.now();
        await this.#perform(step);
        this.#options.trace?.(`${history.at(-1)}, ${Math.round(performance.now() - startedAt)} ms`);
      }
      await this.#deployment.recordings.confirmEchoes();
    } catch (error) {
      this.#hasFailed = true;
      // The test runner's summary quotes the start of the report, and a terminal shows its end.
      const failure = `${name} failed at step ${history.length}: ${errorMessage(error)}`;
      const { isForwarded, hasSiteProxy } = this.#options;
      const report = [
        failure,
        ...history,
        failure,
        `logs and audit files: ${this.#deployment.directory}`,
        `replay: npm run model -- ${replay}${isForwarded ? ' --forwarded' : ''}${hasSiteProxy ? ' --site-proxy' : ''}`,
      ];
      throw new Error(report.join('\n'), { cause: error });
    }
  }

  /** Stops the deployment. Its files are kept if a sequence has failed. */
  close(): Promise<void> {
    return this.#deployment.close(this.#hasFailed);
  }

  async #perform(step: Step): Promise<void> {
    const { channels, recordings } = this.#deployment;
    const expected = expectStep(this.#state, step);
    if (expected.isAllowed === undefined) throw new Error('the oracle has no expectation for this step');
    if ('do' in step && RESTARTS.has(step.do)) await recordings.confirmEchoes();
    const seen = await this.#converge(step, expected);
    if ('open' in step && seen.kind === 'allowed' && expected.recording !== undefined)
      await this.#confirmRecording(step, expected.recording).catch((error: unknown) => {
        seen.channel?.close();
        throw error;
      });
    this.#hasUsedDatabase ||= 'open' in step && seen.kind === 'allowed' && isDatabase(step.target);
    this.tally.noteStep(step, seen.kind);
    const before = new Map(this.#state.connections);
    const fates = applyStep(this.#state, step);
    for (const name of channels.keys()) if (fates.get(name) === 'unknown') this.#close(name);
    if (seen.kind === 'allowed' && seen.channel !== undefined) {
      if ('open' in step && step.keep !== undefined) channels.set(step.keep, seen.channel);
      // A shell is used once, so that its recording is complete.
      else await seen.channel.isOpen().finally(() => seen.channel?.close());
    }
    if (!('do' in step) || seen.kind !== 'allowed') return;
    const confirm = async (fate: Fate): Promise<void> => {
      const names = [...fates.keys()].filter((name) => fates.get(name) === fate);
      await Promise.all(
        names.map((name) => this.#confirm(name, fate, inspect(before.get(name), { breakLength: Infinity }))),
      );
      for (const [name, { path }] of before) if (names.includes(name)) this.tally.noteFate(path, fate);
    };
    // Connections must close because of the action itself, and not because of the change that `settle` makes.
    await confirm('closed');
    await this.#deployment.settle(this.#state.isTokyoRevoked ? ['berlin'] : ['berlin', 'tokyo']);
    await confirm('open');
    await this.#confirmNoLeftovers(step);
  }

  async #confirmNoLeftovers(step: Step): Promise<void> {
    const { nodes } = this.#deployment;
    let found: readonly string[] = [];
    for await (const _ of this.#tries()) {
      const inDatabase = this.#hasUsedDatabase ? await findDatabaseLeftovers(nodes, this.#state) : [];
      const commands = findShareLeftovers(this.#deployment, this.#state);
      if ((found = [...inDatabase, ...findUnixLeftovers(nodes, this.#state), ...commands]).length === 0) break;
    }
    if (found.length > 0) throw new Disagreement(formatStep(step), 'nothing left behind', found.join('; '));
  }

  #observe(step: Step): Promise<Observation> {
    if ('do' in step) return performAction(this.#deployment, step, this.#state);
    if ('check' in step) return observeCheck(this.#deployment, step, this.#state);
    this.#deployment.recordings.noteExisting();
    return OPENERS[step.open](this.#deployment, step, this.#userOf(step).id);
  }

  #userOf({ as = '' }: Attempt): { readonly name: string; readonly id: number } {
    const [name = ''] = as.split('/');
    return { name, id: this.#state.users.get(name)?.id ?? 0 };
  }

  /** Compares what the latest attempt has left on the root proxy's disk with what the oracle expects. */
  async #confirmRecording(attempt: Attempt, expected: RecordingKind): Promise<void> {
    const { recordings, nodes } = this.#deployment;
    const channel = channelOf(attempt);
    const address = nodes.locate(dialledFor(attempt.target, channel)).text;
    const user = this.#userOf(attempt);
    const account = isDatabase(attempt.target) ? `${user.name}/${databaseOf(attempt)}` : (attempt.account ?? CONTAINER);
    const login = this.#state.logins.get(attempt.as ?? '')?.scope ? `${account} (delegate script)` : account;
    const session = { user, login, address, channel: channel ?? 'statements', name: attempt.keep } as const;
    let last = '';
    for await (const _ of this.#tries()) if ((last = await recordings.describeNew(session)) === expected) break;
    if (last !== expected) throw new Disagreement(formatStep(attempt), expected, last);
    if (expected !== 'no recording') this.tally.noteRecording(attempt);
  }

  /** Repeats a step until it has the expected outcome. An action is repeated only if it had no outcome. */
  async #converge(step: Step, expected: Expectation): Promise<Observation> {
    let last = '';
    for await (const _ of this.#tries()) {
      const seen = await this.#observe(step).catch((error: unknown) => void (last = `failed: ${errorMessage(error)}`));
      if (seen === undefined) continue;
      if (agrees(expected, seen)) return seen;
      last = formatObservation(seen);
      if (seen.kind === 'allowed') seen.channel?.close();
      // An app must never be told a wrong name or group, even if a later request would be right.
      const tellsApp = 'open' in step && (isWebApp(step.open) || isShare(step.open) || step.open === 'openid');
      if ('do' in step || (tellsApp && seen.kind === 'allowed' && expected.isAllowed)) break;
    }
    throw new Disagreement(formatStep(step), formatExpectation(expected), last);
  }

  async #confirm(name: string, fate: Fate, description: string): Promise<void> {
    const channel = this.#deployment.channels.get(name);
    let last = 'never opened';
    for await (const _ of channel === undefined ? [] : this.#tries()) {
      const hasEnded = fate === 'closed' ? channel?.hasEnded?.() : undefined;
      const probe = hasEnded === undefined ? channel?.isOpen() : !hasEnded;
      last = await Promise.resolve(probe).then(
        (isOpen) => (isOpen ? 'open' : 'closed'),
        (error: unknown) => `stalled: ${errorMessage(error)}`,
      );
      if (last === fate) break;
    }
    if (last === 'open' && fate === 'open') this.#deployment.recordings.noteEcho(name);
    if (last !== fate || fate === 'closed') this.#close(name);
    if (last !== fate) throw new Disagreement(`the connection ${name} ${description}`, fate, last);
  }

  #close(name: string): void {
    this.#deployment.channels.get(name)?.close();
    this.#deployment.channels.delete(name);
  }

  /** Yields at once, and then at growing intervals until the run's patience is used up. */
  async *#tries(): AsyncGenerator<void> {
    const deadline = performance.now() + (this.#options.patienceMs ?? WAIT_MS);
    for (
      let waitMs: number = RETRY_MS.first;
      performance.now() < deadline;
      waitMs = Math.min(waitMs * 1.5, RETRY_MS.last)
    ) {
      yield;
      await sleep(waitMs);
    }
  }
}

/** Shows the output, progress and results of `xylem exec`. */
import { RECORDING_NOTICE } from '@xylem/recordings/view';
import { formatJsonOutput } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import type { ExecOutcome, OutputStream } from './parallel-exec.ts';

type NodeStatus = 'ok' | 'failed' | 'error' | 'offline' | 'timed-out' | 'cancelled';

interface NodeResult {
  readonly status: NodeStatus;
  /** The command's exit status, or null if it is not known. */
  readonly exitStatus: number | null;
  /** Why the command did not run or did not finish, or an empty string. */
  readonly error: string;
}

const STATUS_WORDS: Readonly<Record<NodeStatus, string>> = {
  ok: 'succeeded',
  failed: 'failed',
  error: 'had an error',
  offline: 'offline',
  'timed-out': 'timed out',
  cancelled: 'cancelled',
};
/** The exit status with which ssh reports its own failures. */
const SSH_FAILED = 255;
/**
 * Matches a Xylem error in ssh's standard error, from the ProxyCommand, a session, or an agent that refused the login.
 */
const XYLEM_CAUSE = /^(?:Received disconnect from .*?:\d+: )?xylem: (.*)/;
/** Limits in characters (docs/reference/limits.md). */
const MAX_LINE = 65_536;
const MAX_CAPTURED = { perStream: 1_048_576, total: 67_108_864 };
const MAX_ERROR_TAIL = 2_048;
/** Terminal control and bidirectional override characters, with which one node could forge the output of another. */
const CONTROL = /[^\P{Cc}\t]|[\u2028\u2029\u202a-\u202e\u2066-\u2069]/gu;

function escapeControl(text: string): string {
  return text.replaceAll(CONTROL, (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`);
}

class NodeRun {
  /** With `--json`, the captured output. Otherwise, the incomplete last line. */
  readonly text = { stdout: '', stderr: '' };
  isTruncated = false;
  isRecorded = false;
  /** The end of standard error, where ssh explains a failure. */
  errorTail = '';
  startedAt = 0;
  durationMs = 0;
  result: NodeResult = { status: 'cancelled', exitStatus: null, error: '' };
}

export class ExecReport {
  readonly #terminal: Terminal;
  readonly #isJson: boolean;
  readonly #runs: ReadonlyMap<string, NodeRun>;
  readonly #width: number;
  #finished = 0;
  #hasShownNotice = false;

  constructor(hosts: readonly string[], isJson: boolean, terminal: Terminal) {
    this.#terminal = terminal;
    this.#isJson = isJson;
    this.#runs = new Map(hosts.map((host) => [host, new NodeRun()]));
    this.#width = hosts.reduce((width, { length }) => Math.max(width, length), 0);
  }

  get hasSucceeded(): boolean {
    return [...this.#runs.values()].every(({ result }) => result.status === 'ok');
  }

  start(host: string): void {
    this.#get(host).startedAt = performance.now();
  }

  output(host: string, stream: OutputStream, chunk: string): void {
    const run = this.#get(host);
    const text = stream === 'stderr' ? this.#takeNotice(run, chunk) : chunk;
    if (stream === 'stderr') run.errorTail = (run.errorTail + text).slice(-MAX_ERROR_TAIL);
    if (this.#isJson) {
      const limit = Math.min(MAX_CAPTURED.perStream, Math.floor(MAX_CAPTURED.total / this.#runs.size / 2));
      const room = limit - run.text[stream].length;
      run.isTruncated ||= text.length > room;
      run.text[stream] += text.slice(0, room);
      return;
    }
    const lines = (run.text[stream] + text).split(/\r?\n/);
    run.text[stream] = (lines.at(-1) ?? '').length > MAX_LINE ? '' : (lines.pop() ?? '');
    this.#print(host, stream, lines);
  }

  /** Records a node's result, and prints it with the number of nodes that have finished. */
  finish(host: string, outcome: ExecOutcome | { readonly kind: 'offline' }): void {
    const run = this.#get(host);
    run.durationMs = Math.round(performance.now() - run.startedAt);
    run.result = toNodeResult(outcome, run.errorTail);
    this.#finished += 1;
    for (const stream of this.#isJson ? [] : (['stdout', 'stderr'] as const))
      if (run.text[stream] !== '') this.#print(host, stream, [run.text[stream]]);
    const { status, exitStatus, error } = run.result;
    // After Ctrl-C, print no line for a node that had not started, because there may be thousands. The summary lists
    // these nodes.
    if (outcome.kind === 'cancelled' && !outcome.hasStarted) return;
    const text = status === 'failed' ? `exit status ${exitStatus}` : error || status;
    this.#terminal.note(`[${this.#finished}/${this.#runs.size}] ${host}: ${escapeControl(text)}\n`);
  }

  /** Prints the totals and names the nodes that did not succeed, or prints all results as JSON. */
  summarize(): void {
    const runs = [...this.#runs];
    if (this.#isJson) {
      const results = runs.map(([node, { result, durationMs, text, isTruncated }]) => ({
        node,
        ...result,
        durationMs,
        ...text,
        truncated: isTruncated,
      }));
      const succeeded = results.filter(({ status }) => status === 'ok').length;
      return this.#terminal.out(formatJsonOutput({ results, succeeded, failed: results.length - succeeded }));
    }
    const groups = Map.groupBy(runs, ([, { result }]) => result.status);
    this.#terminal.note(`${groups.get('ok')?.length ?? 0} of ${runs.length} succeeded\n`);
    for (const [status, members] of groups) {
      if (status !== 'ok')
        this.#terminal.note(`${members.length} ${STATUS_WORDS[status]}: ${members.map(([host]) => host).join(' ')}\n`);
    }
  }

  /**
   * Removes the recording notice from a node's output, and prints it once for all nodes. ssh writes the notice in one
   * piece.
   */
  #takeNotice(run: NodeRun, text: string): string {
    if (run.isRecorded || !text.includes(RECORDING_NOTICE)) return text;
    run.isRecorded = true;
    if (!this.#hasShownNotice) this.#terminal.note(RECORDING_NOTICE);
    this.#hasShownNotice = true;
    return text.replace(RECORDING_NOTICE, '');
  }

  #print(host: string, stream: OutputStream, lines: readonly string[]): void {
    const text = lines.map((line) => `${host.padEnd(this.#width)} | ${escapeControl(line)}\n`).join('');
    if (stream === 'stdout') this.#terminal.out(text);
    else this.#terminal.note(text);
  }

  #get(host: string): NodeRun {
    const run = this.#runs.get(host);
    if (run === undefined) throw new Error(`assertion failed: ${host} was not selected`);
    return run;
  }
}

function toNodeResult(outcome: ExecOutcome | { readonly kind: 'offline' }, errorTail: string): NodeResult {
  switch (outcome.kind) {
    case 'exited': {
      const { status } = outcome;
      if (status !== SSH_FAILED) return { status: status === 0 ? 'ok' : 'failed', exitStatus: status, error: '' };
      const lines = errorTail.trim().split(/\r?\n/);
      const cause = lines.flatMap((line) => XYLEM_CAUSE.exec(line)?.[1] ?? []).at(-1) ?? lines.at(-1);
      return { status: 'error', exitStatus: status, error: cause || `ssh exited with status ${status}` };
    }
    case 'error':
      return { status: 'error', exitStatus: null, error: outcome.detail };
    case 'offline':
      return { status: 'offline', exitStatus: null, error: 'offline; the command was not run' };
    case 'timed-out':
    case 'cancelled': {
      const effect = outcome.hasStarted ? 'may still be running' : 'was not run';
      return { status: outcome.kind, exitStatus: null, error: `${STATUS_WORDS[outcome.kind]}; the command ${effect}` };
    }
  }
}

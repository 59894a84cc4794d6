import { useSignal } from '@preact/signals';
import { useEffect, useRef } from 'preact/hooks';
import { LOGIN_TOO_OLD, RequestFailedError } from '../session.ts';
import { formatCount } from '../sites/sites.ts';
import { Dialog } from '../ui/dialog.tsx';
import { Explanation } from '../ui/problem.tsx';
import { State } from '../ui/state.tsx';
import { runBulkAction } from './run.ts';
import type { BulkOptions, BulkResult } from './run.ts';
import './bulk.css';

export interface BulkJob extends Pick<BulkOptions, 'act'> {
  readonly title: string;
  /** The verb for the progress line, in the past tense, such as `Removed`. */
  readonly verb: string;
}

interface ProgressProps {
  readonly job: BulkJob;
  readonly names: readonly string[];
  readonly onSuccess: (name: string) => void;
  readonly onClose: () => void;
}

/** Statuses that stop the whole job: no response, signed out, not permitted, rate limited and unavailable. */
const FATAL_STATUSES: ReadonlySet<number> = new Set([0, 401, 403, 429, 503]);
const MAX_ROWS = 200;
const ORDER = { failed: 0, 'not-tried': 1, done: 2 } as const;

function isFatal(error: unknown): boolean {
  return error instanceof RequestFailedError && (error.code === LOGIN_TOO_OLD || FATAL_STATUSES.has(error.status));
}

/** Runs a job, and lists the sites that failed, were skipped or have a note. Closing the dialog stops the job. */
export function BulkProgress({ job, names, onSuccess, onClose }: ProgressProps) {
  const results = useSignal<readonly BulkResult[]>([]);
  const stop = useRef(new AbortController());
  const run = (): void => {
    results.value = results.value.filter(({ outcome }) => outcome === 'done');
    const finished = new Set(results.value.map(({ name }) => name));
    stop.current = new AbortController();
    const onResult = (result: BulkResult): void => {
      results.value = [...results.value, result];
      if (result.outcome === 'done') onSuccess(result.name);
    };
    const open = names.filter((name) => !finished.has(name));
    void runBulkAction(open, { act: job.act, isFatal, onResult, signal: stop.current.signal });
  };
  useEffect(() => {
    run();
    return () => stop.current.abort();
  }, []);
  const isRunning = results.value.length < names.length;
  const done = results.value.filter(({ outcome }) => outcome === 'done').length;
  const isComplete = done === names.length;
  return (
    <Dialog title={job.title} onClose={onClose}>
      <p role="status">
        <State mood={isRunning ? 'none' : isComplete ? 'good' : 'partly'}>
          {job.verb} {isComplete ? '' : `${done.toLocaleString('en')} of `}
          {formatCount(names.length, 'site')}
        </State>
      </p>
      {isRunning && <progress class="bulk-progress" aria-label="Progress" value={done} max={names.length} />}
      <Results results={results.value} />
      <footer class="choice">
        {!isRunning && !isComplete && (
          <button type="button" onClick={run}>
            Retry {formatCount(names.length - done, 'site')}
          </button>
        )}
        <button type="button" class="main" autofocus onClick={() => (isRunning ? stop.current.abort() : onClose())}>
          {isRunning ? 'Stop' : 'Done'}
        </button>
      </footer>
    </Dialog>
  );
}

function Results({ results }: { readonly results: readonly BulkResult[] }) {
  const notable = results
    .filter(({ outcome, detail }) => outcome !== 'done' || detail !== '')
    .sort((a, b) => ORDER[a.outcome] - ORDER[b.outcome]);
  if (notable.length === 0) return null;
  return (
    <ul class="bulk-results" aria-label="Results" tabIndex={0}>
      {notable.slice(0, MAX_ROWS).map(({ name, outcome, detail }) => (
        <li key={name}>
          <b>{name}</b>
          <span class={outcome === 'failed' ? 'bad' : 'dim'}>
            {outcome === 'not-tried' ? 'Not tried' : <Explanation of={detail} />}
          </span>
        </li>
      ))}
      {notable.length > MAX_ROWS && <li class="dim">and {notable.length - MAX_ROWS} more</li>}
    </ul>
  );
}

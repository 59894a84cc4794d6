import { signal } from '@preact/signals';
import type { Signal } from '@preact/signals';
import type { ComponentChildren } from 'preact';
import { useEffect } from 'preact/hooks';
import { errorMessage } from '@xylem/base';
import { reword } from './reword.ts';
import { LoadingIndicator } from './screen.tsx';

/** Caches the last response of a request, so that a reopened tab renders immediately. */
export class Query<Value> {
  readonly value: Signal<Value | undefined> = signal(undefined);
  /** The error of the last request or change. Empty if it succeeded. */
  readonly problem = signal('');
  readonly #fetch: () => Promise<Value>;

  constructor(fetchValue: () => Promise<Value>) {
    this.#fetch = fetchValue;
  }

  /** Reloads the value. A failure is recorded in `problem` instead of being thrown. */
  async refresh(): Promise<void> {
    await this.reportErrors(async () => (this.value.value = await this.#fetch()));
  }

  /** Applies a change and refreshes the value. If the change fails, records the error and rethrows it. */
  async change(change: () => Promise<unknown>): Promise<void> {
    await this.reportErrors(change, true);
    await this.refresh();
  }

  async reportErrors(action: () => Promise<unknown>, rethrow = false): Promise<void> {
    try {
      await action();
      this.problem.value = '';
    } catch (error) {
      this.problem.value = errorMessage(error);
      if (rethrow) throw error;
    }
  }
}

interface QueryResultProps<Value> {
  readonly query: Query<Value>;
  readonly what: string;
  readonly children: (value: Value) => ComponentChildren;
}

/** Refreshes the query on mount and renders its result or error. */
export function QueryResult<Value>({ query, what, children }: QueryResultProps<Value>) {
  useEffect(() => void query.refresh(), [query]);
  const { value, problem } = query;
  return (
    <>
      {problem.value !== '' && (
        <p class="remark bad" role="alert">
          {reword(problem.value)}
        </p>
      )}
      {value.value !== undefined && children(value.value)}
      {value.value === undefined && problem.value === '' && <LoadingIndicator what={what} />}
    </>
  );
}

/** Refreshes a query while the calling component and its browser tab are visible. Requests never overlap. */
export function useRefreshing(query: Pick<Query<unknown>, 'refresh'>, pauseMs: number): void {
  useEffect(() => {
    let isStopped = false;
    const repeat = async (): Promise<void> => {
      if (!document.hidden) await query.refresh();
      if (!isStopped) timer = window.setTimeout(() => void repeat(), pauseMs);
    };
    let timer = window.setTimeout(() => void repeat(), pauseMs);
    return () => {
      isStopped = true;
      clearTimeout(timer);
    };
  }, [query, pauseMs]);
}

import { signal } from '@preact/signals';
import type { Signal } from '@preact/signals';
import type { ComponentChildren } from 'preact';
import { useEffect } from 'preact/hooks';
import { errorMessage } from '@xylem/base';
import { LoadingIndicator } from '../ui/screen.tsx';

/** Caches the last response of a request, so that a reopened tab renders immediately. */
export class Query<Value> {
  readonly value: Signal<Value | undefined> = signal(undefined);
  /** The error of the last request or change. Empty if it succeeded. */
  readonly problem = signal('');
  readonly #ask: () => Promise<Value>;

  constructor(ask: () => Promise<Value>) {
    this.#ask = ask;
  }

  /** Never rejects. */
  async refresh(): Promise<void> {
    await this.reportErrors(async () => (this.value.value = await this.#ask()));
  }

  /** Applies a change and refreshes the value. If the change fails, records the error and rethrows it. */
  async change(change: () => Promise<unknown>): Promise<void> {
    await this.reportErrors(change, true);
    await this.refresh();
  }

  async reportErrors(act: () => Promise<unknown>, isThrown = false): Promise<void> {
    try {
      await act();
      this.problem.value = '';
    } catch (error) {
      this.problem.value = errorMessage(error);
      if (isThrown) throw error;
    }
  }
}

interface QueryResultProps<Value> {
  readonly answer: Query<Value>;
  readonly what: string;
  readonly children: (value: Value) => ComponentChildren;
}

/** Refreshes the query on mount and renders its result or error. */
export function QueryResult<Value>({ answer, what, children }: QueryResultProps<Value>) {
  useEffect(() => void answer.refresh(), [answer]);
  const { value, problem } = answer;
  return (
    <>
      {problem.value !== '' && (
        <p class="remark bad" role="alert">
          {problem.value}
        </p>
      )}
      {value.value !== undefined && children(value.value)}
      {value.value === undefined && problem.value === '' && <LoadingIndicator what={what} />}
    </>
  );
}

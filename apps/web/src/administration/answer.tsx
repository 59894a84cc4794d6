import { signal } from '@preact/signals';
import type { Signal } from '@preact/signals';
import type { ComponentChildren } from 'preact';
import { useEffect } from 'preact/hooks';
import { messageOf } from '@xylem/base';
import { Waiting } from '../ui/screen.tsx';

/** What a registry has answered last. It is kept, so that a part that is opened again shows it at once. */
export class Answer<Value> {
  readonly value: Signal<Value | undefined> = signal(undefined);
  /** Why the last question or change failed; empty when it did not. */
  readonly problem = signal('');
  readonly #ask: () => Promise<Value>;

  constructor(ask: () => Promise<Value>) {
    this.#ask = ask;
  }

  /** Never rejects. */
  async refresh(): Promise<void> {
    await this.tell(async () => (this.value.value = await this.#ask()));
  }

  /** Changes something and asks again. Rejects as `change`, and says why. */
  async change(change: () => Promise<unknown>): Promise<void> {
    await this.tell(change, true);
    await this.refresh();
  }

  async tell(act: () => Promise<unknown>, isThrown = false): Promise<void> {
    try {
      await act();
      this.problem.value = '';
    } catch (error) {
      this.problem.value = messageOf(error);
      if (isThrown) throw error;
    }
  }
}

interface ShownProps<Value> {
  readonly answer: Answer<Value>;
  readonly what: string;
  readonly children: (value: Value) => ComponentChildren;
}

/** Asks when it is opened, and shows the answer or why there is none. */
export function Shown<Value>({ answer, what, children }: ShownProps<Value>) {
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
      {value.value === undefined && problem.value === '' && <Waiting what={what} />}
    </>
  );
}

import { useSignal } from '@preact/signals';
import { useEffect, useRef } from 'preact/hooks';
import { page } from '../route.ts';
import { hasUserLeft, loadSessionDialogs } from '../session.ts';

/** The state of what a button or a form does. It ends with the component. */
export interface Action {
  readonly isBusy: boolean;
  /** Why the last run failed. Undefined if it succeeded. */
  readonly error: unknown;
  /** Runs `work`, unless an earlier run has not finished. Queries refresh by themselves after a change. */
  readonly run: (work: () => Promise<unknown>) => void;
}

/** Returns an error and its setter. Once the component is gone, a dialog shows the error, so that it is not missed. */
export function useFailure(): readonly [error: unknown, report: (error: unknown) => void] {
  const [error, isGone] = [useSignal<unknown>(undefined), useRef(false)];
  useEffect(() => () => void (isGone.current = true), []);
  const report = (of: unknown): void => {
    if (!isGone.current || of === undefined) error.value = of;
    else void loadSessionDialogs().then(({ showLateFailure }) => showLateFailure(of));
  };
  return [error.value, report];
}

export function useAction(): Action {
  const [isBusy, [error, report]] = [useSignal(false), useFailure()];
  const run = async (work: () => Promise<unknown>): Promise<void> => {
    if (isBusy.value) return;
    isBusy.value = true;
    report(undefined);
    try {
      await work();
    } catch (cause) {
      report(cause);
    }
    isBusy.value = false;
  };
  return { isBusy: isBusy.value, error, run: (work) => void run(work) };
}

/** Rejects if the user navigates away or signs out first, so that a late response cannot open a dialog on another page. */
export async function onThisPage<Value>(pending: Promise<Value>): Promise<Value> {
  const startedOn = page.peek();
  const value = await pending;
  if (page.peek() !== startedOn || hasUserLeft())
    throw new Error('Nothing was changed, because you left the page while the change was being checked. Try again.');
  return value;
}

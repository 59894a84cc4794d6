import type { State, Verdict } from './state.ts';
import type { Actions } from './steps.ts';

/** The meaning of one kind of action. */
export interface Effect<Arguments> {
  /** Whether the action succeeds. It is undefined if the action makes no sense now. */
  readonly succeeds: (state: State, action: Arguments) => Verdict;
  /** Changes the state after the action has succeeded. */
  readonly apply: (state: State, action: Arguments) => void;
  /** Whether the action may come between a backup and its restore, which must not undo a `withdrawal`. */
  readonly afterBackup?: (action: Arguments, state: State) => 'withdrawal' | 'other' | undefined;
}

export type Effects = { readonly [Kind in keyof Actions]: Effect<Actions[Kind]> };

export const when = (condition: boolean): Verdict => condition || undefined;

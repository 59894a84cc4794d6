import { useSignal } from '@preact/signals';
import type { ComponentChildren } from 'preact';
import { useEffect } from 'preact/hooks';
import { useAction } from './action.ts';
import { Copyable } from './copy.tsx';
import { Dialog } from './dialog.tsx';
import { openModal } from './modal.ts';
import { Explanation, Problem } from './problem.tsx';
import { showDialog } from './show-dialog.tsx';

export interface Confirmation {
  /** A question that names the object, such as `Revoke root proxy p1?`. */
  readonly title: string;
  /** The consequences of the action, each rendered as a paragraph. */
  readonly consequences: readonly string[];
  /** An unusually severe consequence; shown first and highlighted. */
  readonly warning?: string | undefined;
  /** A copyable command, shown after the last consequence. */
  readonly command?: string;
  /** Content that is shown between the warning and the consequences. */
  readonly details?: ComponentChildren;
  /** Label of the confirming button. */
  readonly verb: string;
}

/**
 * Delay before the dialog accepts a confirmation. It guards against a double tap or double key press, whose events have
 * no click count.
 */
const ARMING_MS = 600;

/** Opens a modal dialog and resolves with true only if the user confirms. */
export async function askToConfirm(confirmation: Confirmation): Promise<boolean> {
  if (document.querySelector('.confirmation') !== null) return false;
  const answer = await openModal<boolean>((done) => <ConfirmDialog confirmation={confirmation} onAnswer={done} />, {
    className: 'confirmation',
  });
  return answer === true;
}

interface ConfirmDialogProps {
  readonly confirmation: Confirmation;
  readonly onAnswer: (isConfirmed: boolean) => void;
}

/**
 * The confirmation dialog. It ignores the second click of a double click, in case the confirm button has appeared under
 * the pointer.
 */
export function ConfirmDialog({ confirmation, onAnswer }: ConfirmDialogProps) {
  const { title, consequences, warning, command, details, verb } = confirmation;
  const isArmed = useSignal(false);
  useEffect(() => {
    const timer = setTimeout(() => (isArmed.value = true), ARMING_MS);
    return () => clearTimeout(timer);
  }, []);
  const confirm = ({ detail: clickCount }: MouseEvent): void => {
    if (isArmed.value && clickCount <= 1) onAnswer(true);
  };
  return (
    <Dialog title={title} onClose={() => onAnswer(false)}>
      {warning !== undefined && (
        <p class="severe" role="alert">
          <Explanation of={warning} />
        </p>
      )}
      {details}
      {consequences.map((text) => (
        <p key={text}>{text}</p>
      ))}
      {command !== undefined && <Copyable label="the command" text={command} autofocus={false} />}
      <footer class="choice">
        <button type="button" autofocus onClick={() => onAnswer(false)}>
          Cancel
        </button>
        <button type="button" class="danger" aria-disabled={!isArmed.value} onClick={confirm}>
          {verb}
        </button>
      </footer>
    </Dialog>
  );
}

interface ConfirmButtonProps {
  readonly confirmation: Confirmation;
  /** The name of the item that the action affects. It is added to the button's label for screen readers. */
  readonly name: string;
  /** Makes the button less prominent than its neighbours. */
  readonly isQuiet?: boolean;
  /** Runs after confirmation. A dialog shows its error, because the button's row may be gone by then. */
  readonly act: () => Promise<unknown>;
}

/** A button for a destructive action. */
export function ConfirmButton({ confirmation, name, isQuiet, act }: ConfirmButtonProps) {
  const { isBusy, run } = useAction();
  const press = async (): Promise<void> => {
    if (!isBusy && (await askToConfirm(confirmation))) run(() => act().catch(showError));
  };
  const showError = (error: unknown): Promise<unknown> =>
    showDialog(`${confirmation.verb}: ${name}`, () => <Problem of={error} />, { outlivesPage: true });
  const label = isBusy ? 'Wait…' : confirmation.verb;
  return (
    <button
      type="button"
      class={isQuiet ? 'quiet' : undefined}
      aria-haspopup="dialog"
      aria-label={`${label}: ${name}`}
      onClick={() => void press()}
    >
      {label}
    </button>
  );
}

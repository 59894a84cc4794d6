import { useSignal } from '@preact/signals';
import { render } from 'preact';
import type { ComponentChildren } from 'preact';
import { useEffect } from 'preact/hooks';
import { Copyable } from './copy.tsx';
import { Dialog } from './dialog.tsx';
import { reword } from './reword.ts';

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
export function askToConfirm(confirmation: Confirmation): Promise<boolean> {
  if (document.querySelector('.confirmation') !== null) return Promise.resolve(false);
  const host = document.body.appendChild(document.createElement('div'));
  host.className = 'confirmation';
  const { promise, resolve } = Promise.withResolvers<boolean>();
  const cancel = (): void => resolve(false);
  window.addEventListener('popstate', cancel);
  render(<ConfirmDialog confirmation={confirmation} onAnswer={resolve} />, host);
  return promise.finally(() => {
    window.removeEventListener('popstate', cancel);
    // Close the dialog before removing it. Removal alone would not return the focus to the button that opened the
    // dialog.
    host.querySelector('dialog')?.close();
    render(null, host);
    host.remove();
  });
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
          {reword(warning)}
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
  /** Runs after confirmation. It must report its own errors. */
  readonly act: () => Promise<unknown>;
}

/** A button for a destructive action. */
export function ConfirmButton({ confirmation, name, isQuiet, act }: ConfirmButtonProps) {
  const isBusy = useSignal(false);
  const press = async (): Promise<void> => {
    if (isBusy.value || !(await askToConfirm(confirmation))) return;
    isBusy.value = true;
    await act().catch(() => undefined);
    isBusy.value = false;
  };
  const label = isBusy.value ? 'Wait…' : confirmation.verb;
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

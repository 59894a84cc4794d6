import type { ComponentChildren } from 'preact';
import { useLayoutEffect, useRef } from 'preact/hooks';
import { Icon } from './icon.tsx';

interface DialogProps {
  readonly title: string;
  readonly onClose: () => void;
  readonly children: ComponentChildren;
}

/** What a stray click must not discard: input, and text to copy, which may be a secret that is shown only once. */
const WORK = 'input, textarea, select, .copyable';

/** A modal dialog that is open while mounted. The browser traps and restores the focus. */
export function Dialog({ title, onClose, children }: DialogProps) {
  const element = useRef<HTMLDialogElement>(null);
  // Use a layout effect: `useEffect` runs after the next paint, so earlier key presses would not reach the dialog.
  useLayoutEffect(() => element.current?.showModal(), []);
  const outside = (event: MouseEvent): void => {
    // Ignore the second click of a double click on the button that opened the dialog, which would hit the backdrop.
    if (event.target === element.current && event.detail <= 1 && !element.current?.querySelector(WORK)) onClose();
  };
  return (
    <dialog ref={element} aria-label={title} onClose={onClose} onMouseDown={outside}>
      <div class="dialog">
        <header>
          <h2>{title}</h2>
          <button type="button" class="quiet square" onClick={onClose} aria-label="Close">
            <Icon name="close" />
          </button>
        </header>
        {children}
      </div>
    </dialog>
  );
}

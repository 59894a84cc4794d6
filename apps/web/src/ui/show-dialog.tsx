import type { ComponentChildren } from 'preact';
import { Dialog } from './dialog.tsx';
import { openModal } from './modal.ts';
import './show-dialog.css';

/** Resolves with the value that the content passes to `done`, or with undefined if the dialog is closed. */
export function showDialog<Value>(
  title: string,
  content: (done: (value: Value) => void) => ComponentChildren,
  options?: { readonly outlivesPage: boolean },
): Promise<Value | undefined> {
  return openModal<Value>(
    (done) => (
      <Dialog title={title} onClose={() => done()}>
        <div class="fields prompt">{content(done)}</div>
      </Dialog>
    ),
    options,
  );
}

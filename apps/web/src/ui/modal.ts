import { computed, effect } from '@preact/signals';
import { render } from 'preact';
import type { ComponentChildren } from 'preact';
import { page } from '../route.ts';
import { hasUserLeft, session } from '../session.ts';

const user = computed(() => session.value?.user);

/**
 * Renders a dialog outside the screen, and resolves with the value that it passes to `done`. The dialog belongs to the
 * page and the user: it closes, and resolves with undefined, when the page is left or the session ends.
 */
export function openModal<Value>(
  content: (done: (value?: Value) => void) => ComponentChildren,
  { className = '', outlivesPage = false } = {},
): Promise<Value | undefined> {
  // Such a dialog shows an answer, which may arrive after a sign-out and hold a secret.
  if (outlivesPage && hasUserLeft()) return Promise.resolve(undefined);
  const host = document.body.appendChild(document.createElement('div'));
  host.className = className;
  const { promise, resolve } = Promise.withResolvers<Value | undefined>();
  const [openedOn, openedBy] = [page.peek(), user.peek()];
  const stopWatching = effect(() => {
    const isOtherUser = openedBy !== undefined && user.value !== openedBy;
    if (isOtherUser || (!outlivesPage && page.value !== openedOn)) resolve(undefined);
  });
  render(content(resolve), host);
  return promise.finally(() => {
    stopWatching();
    // Removal alone would not return the focus to the button that opened the dialog.
    host.querySelector('dialog')?.close();
    render(null, host);
    host.remove();
  });
}

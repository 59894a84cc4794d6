import { computed, signal } from '@preact/signals';

/** The current URL path, such as `/mesh`. */
export const path = signal(location.pathname);
/** The first path segment, which selects the screen. */
export const screen = computed(() => path.value.split('/')[1] ?? '');

window.addEventListener('popstate', () => {
  path.value = location.pathname;
});

export function navigate(to: string): void {
  if (to !== location.pathname) history.pushState(undefined, '', to);
  path.value = to;
  window.scrollTo(0, 0);
}

/** Document click handler that follows internal links without reloading. */
export function followLink(event: MouseEvent): void {
  const link = event.target instanceof Element ? event.target.closest('a') : null;
  const isPlain = event.button === 0 && !event.metaKey && !event.ctrlKey && !event.shiftKey && !event.altKey;
  if (
    link === null ||
    !isPlain ||
    link.origin !== location.origin ||
    link.target !== '' ||
    link.hasAttribute('download')
  )
    return;
  event.preventDefault();
  navigate(link.pathname);
}

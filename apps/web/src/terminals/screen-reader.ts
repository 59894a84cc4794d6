const KEY = 'screen-reader';

/**
 * Reports whether screen reader mode is on. It is off by default because it halves the speed of xterm.js and drops input that has
 * no key event, such as emoji and dictation.
 */
export function isForScreenReaders(): boolean {
  return localStorage.getItem(KEY) !== null;
}

/** Toggles screen reader mode. Open terminals are reattached. */
export function switchScreenReaders(): void {
  if (isForScreenReaders()) localStorage.removeItem(KEY);
  else localStorage.setItem(KEY, '');
  location.reload();
}

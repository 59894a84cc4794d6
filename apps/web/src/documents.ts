/**
 * Variants of the HTML document, which differ only in the code that they preload. Without them, a browser learns of a
 * screen's code after the session has loaded, and of that code's imports another round trip later.
 */
interface PreloadingDocument {
  readonly file: string;
  /** Matches the paths that get this document. The first match wins. */
  readonly paths: RegExp;
  /** The base names of the dynamically imported modules to preload. */
  readonly modules: readonly string[];
}

export const PRELOADING_DOCUMENTS: readonly PreloadingDocument[] = [
  { file: '/player.html', paths: /^\/recordings\/./, modules: ['lazy-screens', 'playback'] },
  { file: '/terminal.html', paths: /^\/terminals\/./, modules: ['lazy-screens', 'tab', 'terminal-view'] },
  { file: '/watch.html', paths: /^\/watch\/./, modules: ['lazy-screens', 'fixed-screen'] },
  // The Sites screen and the way to an app need only the first screen's code.
  { file: '/screens.html', paths: /^\/(?!open\/|signed-in$)./, modules: ['lazy-screens'] },
];

/** Returns the document for a path. The sign-in screen, at any path, shares its bandwidth with no other code. */
export function chooseDocument(path: string, hasSessionCookie: boolean): string {
  return PRELOADING_DOCUMENTS.find(({ paths }) => hasSessionCookie && paths.test(path))?.file ?? '/index.html';
}

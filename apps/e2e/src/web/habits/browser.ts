/** What the table needs from a browser. Playwright cannot drive Firefox ESR, so each browser has its own driver. */
export interface Tab {
  readonly goto: (url: string) => Promise<unknown>;
  /** Evaluates an expression as if the user had clicked, in the page or in its first frame. */
  readonly evaluate: (expression: string, where?: 'frame') => Promise<unknown>;
  /** Resolves when the next download has been saved. */
  readonly nextDownload: () => Promise<{ readonly name: string; readonly path: string }>;
  readonly close: () => Promise<unknown>;
}

export interface Profile {
  readonly openTab: () => Promise<Tab>;
  readonly deleteCookies: (domain: string) => Promise<unknown>;
  readonly close: () => Promise<unknown>;
}

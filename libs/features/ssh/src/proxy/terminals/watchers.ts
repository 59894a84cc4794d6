import { randomBytes } from 'node:crypto';
import type { WatchedShell } from './messages.ts';
import type { Viewer } from './viewer.ts';

export interface WatchersDeps {
  readonly describe: () => WatchedShell;
  /** Returns the shell's recent output. */
  readonly replay: () => Buffer;
  /** Called when a viewer joins or leaves, or when sharing is turned on or off. */
  readonly onChange: () => void;
}

const MAX_WATCHERS = 16;

/** The read-only viewers of a shared shell. A slow viewer never blocks the shell. */
export class Watchers {
  readonly #deps: WatchersDeps;
  /** The secret in the share link, or empty while the shell is not shared. */
  #code = '';
  readonly #viewers = new Map<Viewer, { readonly user: string; isBehind: boolean }>();

  constructor(deps: WatchersDeps) {
    this.#deps = deps;
  }

  get state(): { readonly code: string; readonly watchers: readonly string[] } {
    return { code: this.#code, watchers: [...this.#viewers.values()].map(({ user }) => user) };
  }

  /** Turns sharing on or off. Each call invalidates the previous link. */
  share(isShared: boolean): void {
    this.end('This shell is no longer shared.');
    this.#code = isShared ? randomBytes(16).toString('base64url') : '';
    this.#deps.onChange();
  }

  add(viewer: Viewer, user: string): void {
    if (this.#viewers.size >= MAX_WATCHERS) {
      viewer.end({ kind: 'ended', detail: 'This shell already has the maximum number of viewers.' });
      return;
    }
    this.#viewers.set(viewer, { user, isBehind: false });
    const gone = (): void => {
      this.#viewers.delete(viewer);
      this.#deps.onChange();
    };
    const ignore = (): void => undefined;
    // Redraw only after skipped output. A redraw is itself large enough to end with `caughtUp`.
    const caughtUp = (): void => {
      if (this.#viewers.get(viewer)?.isBehind === true) this.#draw(viewer);
    };
    viewer.listener = { typed: ignore, resized: ignore, shared: ignore, closed: ignore, caughtUp, gone };
    this.#draw(viewer);
    this.#deps.onChange();
  }

  /**
   * Sends output to the viewers. A viewer that has fallen behind is skipped, and gets the latest output on catching up.
   */
  print(chunk: Buffer): void {
    for (const [viewer, watcher] of this.#viewers) if (!watcher.isBehind) watcher.isBehind = !viewer.print(chunk);
  }

  resized(): void {
    for (const viewer of this.#viewers.keys())
      viewer.send({ kind: 'watching', isAnew: false, ...this.#deps.describe() });
  }

  end(detail: string): void {
    for (const viewer of this.#viewers.keys()) viewer.end({ kind: 'ended', detail });
    this.#viewers.clear();
  }

  #draw(viewer: Viewer): void {
    const watcher = this.#viewers.get(viewer);
    if (watcher === undefined) return;
    viewer.send({ kind: 'watching', isAnew: true, ...this.#deps.describe() });
    watcher.isBehind = !viewer.print(this.#deps.replay());
  }
}

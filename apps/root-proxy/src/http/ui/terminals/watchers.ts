import { randomBytes } from 'node:crypto';
import type { WatchedShell } from '@xylem/web';
import type { Viewer } from './viewer.ts';

export interface WatchersDeps {
  readonly describe: () => WatchedShell;
  /** What the shell has printed lately. */
  readonly replay: () => Buffer;
  /** Somebody came or went, or the shell is shared, or no more. */
  readonly onChange: () => void;
}

const MAX_WATCHERS = 16;

/** People who look at somebody's shell, and type nothing. None of them can hold it back. */
export class Watchers {
  readonly #deps: WatchersDeps;
  /** In the link for them; empty while the shell is not shared. */
  #code = '';
  readonly #viewers = new Map<Viewer, { readonly user: string; isBehind: boolean }>();

  constructor(deps: WatchersDeps) {
    this.#deps = deps;
  }

  get state(): { readonly code: string; readonly watchers: readonly string[] } {
    return { code: this.#code, watchers: [...this.#viewers.values()].map(({ user }) => user) };
  }

  /** A new link each time: the earlier one leads nowhere any more. */
  share(isShared: boolean): void {
    this.end('This shell is not shared any more.');
    this.#code = isShared ? randomBytes(16).toString('base64url') : '';
    this.#deps.onChange();
  }

  add(viewer: Viewer, user: string): void {
    if (this.#viewers.size >= MAX_WATCHERS) {
      viewer.end({ kind: 'ended', detail: 'Too many are watching this shell already.' });
      return;
    }
    this.#viewers.set(viewer, { user, isBehind: false });
    const gone = (): void => {
      this.#viewers.delete(viewer);
      this.#deps.onChange();
    };
    const ignore = (): void => undefined;
    const caughtUp = (): void => this.#draw(viewer);
    viewer.listener = { typed: ignore, resized: ignore, shared: ignore, closed: ignore, caughtUp, gone };
    this.#draw(viewer);
    this.#deps.onChange();
  }

  /** A browser that is behind misses this, and gets the newest later. */
  print(piece: Buffer): void {
    for (const [viewer, watcher] of this.#viewers) if (!watcher.isBehind) watcher.isBehind = !viewer.print(piece);
  }

  resized(): void {
    for (const viewer of this.#viewers.keys())
      viewer.say({ kind: 'watching', isAnew: false, ...this.#deps.describe() });
  }

  end(detail: string): void {
    for (const viewer of this.#viewers.keys()) viewer.end({ kind: 'ended', detail });
    this.#viewers.clear();
  }

  #draw(viewer: Viewer): void {
    const watcher = this.#viewers.get(viewer);
    if (watcher === undefined) return;
    viewer.say({ kind: 'watching', isAnew: true, ...this.#deps.describe() });
    watcher.isBehind = !viewer.print(this.#deps.replay());
  }
}

import { errorMessage } from '@xylem/base';
import { readTarget } from '@xylem/client/terminal/parse-target';
import { readSecretInput } from '@xylem/client/terminal/prompt';
import { forwardConnection, listenForForward } from '@xylem/client/local/forward';
import type { LocalListener } from '@xylem/client/local/local-port';
import { LocalUsers } from '@xylem/client/local/local-users';
import { listenAsProxy } from '../../shared/local-proxy/listener.ts';
import type { ProfileSession } from './profile-session.ts';
import { PROXY_TARGET, formatSavedAddress, readSavedListeners } from '../../shared/background/saved-file.ts';
import type { SavedListener } from '../../shared/background/saved-file.ts';
import type { ListenerStatus } from '../../shared/background/status.ts';

interface Entry {
  readonly saved: SavedListener;
  listener?: LocalListener;
  problem?: string | undefined;
}

/** Keeps one profile's saved forwards and proxy listening. Calls must not overlap. */
export class SavedListeners {
  readonly #session: ProfileSession;
  #entries: ReadonlyMap<string, Entry> = new Map();

  constructor(session: ProfileSession) {
    this.#session = session;
  }

  get status(): ListenerStatus[] {
    return [...this.#entries.values()].map(({ saved, problem }) => ({
      target: saved.target,
      address: formatSavedAddress(saved),
      problem,
    }));
  }

  /** Stops the listeners that are no longer saved. If the file is invalid, throws and changes nothing. */
  reload(): void {
    const entries = new Map<string, Entry>();
    for (const saved of readSavedListeners(this.#session.profile)) {
      const key = JSON.stringify(saved);
      entries.set(key, this.#entries.get(key) ?? { saved });
    }
    for (const [key, { listener }] of this.#entries) if (!entries.has(key)) listener?.close();
    this.#entries = entries;
  }

  /** Starts new listeners, and retries those that failed earlier, for example because their address was in use. */
  async start(): Promise<void> {
    for (const entry of this.#entries.values()) {
      try {
        entry.listener ??= await this.#listen(entry.saved);
        entry.problem = undefined;
      } catch (error) {
        const problem = errorMessage(error);
        if (problem !== entry.problem) this.#session.failed(`${entry.saved.target} is not forwarded: ${problem}`);
        entry.problem = problem;
      }
    }
  }

  close(): void {
    for (const { listener } of this.#entries.values()) listener?.close();
    this.#entries = new Map();
  }

  async #listen({
    local,
    target: name,
    localUsers,
    passwordFile,
    allowOrigin = [],
  }: SavedListener): Promise<LocalListener> {
    const [session, users] = [this.#session, new LocalUsers(localUsers)];
    const { failed, sites: leaves } = session;
    if (name === PROXY_TARGET) {
      const password = passwordFile === undefined ? undefined : await readSecretInput(passwordFile);
      const access = { users, password, origins: allowOrigin };
      return listenAsProxy(Number(local), { dialler: session, access, leaves, failed }, failed);
    }
    const target = readTarget(name);
    return listenForForward(
      { local, target },
      users,
      (socket) => void forwardConnection(session, target, socket, failed),
      failed,
    );
  }
}

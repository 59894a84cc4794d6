import { statSync } from 'node:fs';
import { resolve } from 'node:path';
import type { LoginProof } from '@xylem/api';
import { errorMessage } from '@xylem/base';
import { TransportSelector } from '@xylem/net';
import { clientFile } from '@xylem/client/profiles/client-file';
import { loadProfileConfig, loadTransportSettings } from '@xylem/client/profiles/config';
import type { ClientConfig } from '@xylem/client/profiles/config';
import { listProfiles, profileExists } from '@xylem/client/profiles/profiles';
import type { Profile } from '@xylem/client/profiles/profiles';
import { rootProxies } from '@xylem/client/cluster/root-proxy-client';
import type { DialHooks } from '@xylem/client/dial/dial-hooks';
import type { BackgroundMode } from '@xylem/client/background/control';
import { SharedLanePools } from '@xylem/client/dial/shared-lanes';
import type { BackgroundMessages } from './messages.ts';
import { ProfileSession } from './profile-session.ts';
import { savedListenersFile } from '../../shared/background/saved-file.ts';
import { SavedListeners } from './saved-listeners.ts';
import type { ProfileStatus } from '../../shared/background/status.ts';

export interface SessionOptions {
  readonly mode: BackgroundMode;
  readonly waitMs: number;
  /** If set, this profile's login is renewed automatically with a service account's credential. */
  readonly workload: { readonly profile: string; readonly readProof: () => Promise<LoginProof> } | undefined;
}

interface Running {
  /** The session's settings, serialized. When they change, the session is replaced. */
  readonly settings: string;
  readonly session: ProfileSession;
  readonly listeners: SavedListeners;
  readonly transport: TransportSelector;
}

interface Served {
  readonly profile: Profile;
  running?: Running;
  fileVersions?: string;
  problem?: string | undefined;
}

/** Keeps a session and the saved listeners for each profile on disk. A broken profile does not affect the others. */
export class ServedProfiles {
  /** `close` leaves the connections in these pools open. */
  readonly pools = new SharedLanePools();
  readonly #options: SessionOptions;
  readonly #messages: BackgroundMessages;
  readonly #hooks: readonly DialHooks[];
  readonly #served = new Map<string, Served>();
  /** Sessions with outdated settings, which stay until their connections close. */
  readonly #draining = new Set<ProfileSession>();

  constructor(options: SessionOptions, messages: BackgroundMessages, hooks: readonly DialHooks[]) {
    this.#options = options;
    this.#messages = messages;
    this.#hooks = hooks;
  }

  get sessions(): readonly ProfileSession[] {
    return this.#running.map(({ session }) => session);
  }

  get #running(): readonly Running[] {
    return [...this.#served.values()].flatMap(({ running }) => running ?? []);
  }

  get status(): ProfileStatus[] {
    return [...this.#served.values()].map(({ profile: { name, suffix }, running, problem }) => {
      const { login, due = [] } = running?.session.logins ?? {};
      const loginExpiresAt = login && new Date(login.notAfterMs).toISOString();
      const [connections, listeners] = [
        running ? this.#countConnections(running.session) : 0,
        running?.listeners.status ?? [],
      ];
      return { name, suffix, user: login?.user, loginExpiresAt, connections, due, listeners, problem };
    });
  }

  sessionAt(directory: string): ProfileSession | undefined {
    return this.sessions.find(({ config }) => resolve(config.identityDir) === directory);
  }

  /** Returns a profile's settings, unless its files are faulty or name a login in another directory. */
  settingsOf(name: string): ClientConfig | undefined {
    const { profile, running, problem } = this.#served.get(name) ?? {};
    const config = running?.session.config;
    return problem === undefined && config?.identityDir === profile?.directory ? config : undefined;
  }

  transportFor(address: string): TransportSelector | undefined {
    const running = this.#running;
    const configured = running.find(({ session }) => session.config.root.includes(address));
    return (configured ?? running.find(({ session }) => rootProxies(session.config).includes(address)))?.transport;
  }

  /** Reloads the profiles from disk, and resolves with whether any login or profile changed. Calls must not overlap. */
  async update(): Promise<boolean> {
    const describe = (): string =>
      this.#running.map(({ settings, session }) => settings + session.logins.login?.cert).join();
    const before = describe();
    for (const [name, { profile, running }] of this.#served) {
      if (profileExists(profile)) continue;
      running?.listeners.close();
      running?.session.close();
      this.#served.delete(name);
    }
    for (const profile of listProfiles()) this.#reload(profile);
    for (const { session, listeners } of this.#options.mode === 'up' ? this.#running : []) {
      await listeners.start();
      session.logins.renewAhead(this.#countConnections(session) > 0);
      void session.requests.poll(session.config.identityDir, session.logins.login);
    }
    for (const session of this.#draining) {
      session.reloadLogin();
      if (session.connectionCount > 0) continue;
      session.close();
      this.#draining.delete(session);
    }
    this.pools.closeOutdated();
    return describe() !== before;
  }

  close(): void {
    for (const { listeners } of this.#running) listeners.close();
    for (const session of [...this.sessions, ...this.#draining]) session.close();
  }

  #countConnections({ connectionCount, config }: ProfileSession): number {
    return connectionCount + this.pools.countConnections(config.identityDir);
  }

  #reload(profile: Profile): void {
    const served = this.#served.getOrInsert(profile.name, { profile });
    try {
      const identityDir = served.running?.session.config.identityDir ?? profile.directory;
      const files = [identityDir, clientFile(profile.directory), savedListenersFile(profile)];
      const versions = files.map((file) => statSync(file, { throwIfNoEntry: false })?.ctimeMs).join();
      if (versions === served.fileVersions && served.problem === undefined) return;
      served.fileVersions = versions;
      served.running?.session.reloadLogin();
      served.running = this.#configure(served);
      if (this.#options.mode === 'up') served.running.listeners.reload();
      served.problem = undefined;
    } catch (error) {
      if (served.problem !== errorMessage(error)) this.#messages.report(profile.name, errorMessage(error));
      served.problem = errorMessage(error);
    }
  }

  #configure({ profile, running }: Served): Running {
    const [config, transport] = [loadProfileConfig(profile), loadTransportSettings({ profile: profile.name })];
    // Omit the profile's own directory from the compared settings, because moving that directory does not break the
    // session.
    const otherDirectory = config.identityDir === profile.directory ? undefined : config.identityDir;
    const settings = JSON.stringify([config.root, config.domain, config.timeoutMs, otherDirectory, transport.mode]);
    if (running?.settings === settings) return running;
    running?.listeners.close();
    if (running !== undefined) this.#draining.add(running.session);
    const { waitMs, workload } = this.#options;
    const workloadProof = workload?.profile === profile.name ? workload.readProof : undefined;
    const session = new ProfileSession(
      profile,
      { config, messages: this.#messages, waitMs, workloadProof },
      this.#hooks,
    );
    session.reloadLogin();
    return { settings, session, listeners: new SavedListeners(session), transport: new TransportSelector(transport) };
  }
}

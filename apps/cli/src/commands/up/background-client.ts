import { setImmediate as nextTurn } from 'node:timers/promises';
import { errorMessage } from '@xylem/base';
import { VERSION } from '@xylem/service/version';
import { backgroundFile } from '@xylem/client/background/control';
import type { ControlRequest } from '@xylem/client/background/control-request';
import { ignoreHangup, nextSignal } from '@xylem/client/terminal/signals';
import { useTransportsByAddress } from '@xylem/client/profiles/full-names';
import { closeStdout } from '@xylem/client/terminal/stdio';
import { disableProgress } from '@xylem/client/terminal/progress';
import type { CliFeature, ResidentService } from '@xylem/client/feature';
import type { NameService } from '@xylem/client/local/name-service';
import { setNameWatchers } from '@xylem/client/cluster/name-cache';
import { startControlServer } from './control-server.ts';
import { BackgroundMessages } from './messages.ts';
import { watchNetworkChanges } from './network-changes.ts';
import { answerNodeRequest } from './node-requests.ts';
import { ServedProfiles } from './served-profiles.ts';
import type { SessionOptions } from './served-profiles.ts';
import type { BackgroundStatus } from '../../shared/background/status.ts';

/**
 * How often to poll the profiles on disk. Commands notify this process of changes, but editors and older releases do
 * not.
 */
const UPDATE_INTERVAL_MS = 5_000;
/** How long a client that was started on demand waits for the next SSH connection. */
const ON_DEMAND_IDLE_MS = 300_000;

export interface BackgroundOptions extends SessionOptions {
  /** Web origins that may send requests to nodes by name. */
  readonly origins: readonly string[];
  /** These options as command-line arguments. */
  readonly args: readonly string[];
}

/**
 * The per-user process that serves node names, saved forwards, SSH connections and requests from other commands, for
 * all profiles. It is started by `xylem up`, or on demand by ssh.
 */
export class BackgroundClient {
  readonly #options: BackgroundOptions;
  readonly #features: readonly CliFeature[];
  readonly #messages: BackgroundMessages;
  readonly #profiles: ServedProfiles;
  readonly #startedAt = new Date().toISOString();
  readonly #stopped = Promise.withResolvers<string>();
  readonly #closed = Promise.withResolvers<null>();
  #names: NameService | undefined;
  #resident: ResidentService | undefined;
  #updates = Promise.resolve();

  /** @param echo Receives a copy of the log. */
  constructor(options: BackgroundOptions, features: readonly CliFeature[], echo: (text: string) => void) {
    this.#options = options;
    this.#features = features;
    this.#messages = new BackgroundMessages(backgroundFile('log'), echo);
    this.#profiles = new ServedProfiles(options, this.#messages, features);
  }

  /** Runs until it is stopped and its SSH sessions have finished. The caller must then end the process. */
  async run(): Promise<void> {
    const { mode } = this.#options;
    disableProgress();
    setNameWatchers(this.#features);
    useTransportsByAddress((address) => this.#profiles.transportFor(address));
    const control = await startControlServer(mode, (request) => this.#handle(request));
    process.on('uncaughtExceptionMonitor', (error) => this.#messages.log(`crashed: ${error.stack}`));
    const running = new AbortController();
    void nextSignal(running.signal).then((signal) => this.#stopped.resolve(`received ${signal}`));
    await this.#startServices();
    this.#messages.log(`the background client ${VERSION} is running${mode === 'up' ? '' : ' on demand'}`);
    // Signal readiness: the script that started this process waits until standard output closes.
    if (mode === 'on-demand') closeStdout();
    const timer = setInterval(() => {
      if (!control.isCurrent())
        this.#stopped.resolve(`${backgroundFile('endpoint.json', mode)} was removed or replaced`);
      else if (mode === 'on-demand' && !this.#isInDemand()) this.#stopped.resolve('it is no longer needed');
      else void this.#update();
    }, UPDATE_INTERVAL_MS);
    const stopWatching = watchNetworkChanges((cause) => {
      this.#messages.log(`reconnecting because ${cause}`);
      for (const each of [...this.#profiles.sessions, this.#profiles.pools]) each.reconnect(cause);
    });
    this.#messages.log(`stopping: ${await this.#stopped.promise}`);
    // A closing terminal may send SIGHUP more than once. Any other signal now ends the SSH sessions too.
    ignoreHangup();
    running.abort();
    clearInterval(timer);
    const drained = this.#resident?.drain();
    control.close();
    this.#profiles.close();
    // Let the connection resets be sent before the name service closes and the process exits.
    await nextTurn();
    this.#names?.close();
    await nextTurn();
    // Delay the reply to `xylem down`, so that a process without SSH sessions exits before that command returns.
    setImmediate(this.#closed.resolve, null);
    await drained;
    stopWatching();
  }

  async #startServices(): Promise<void> {
    const { mode, origins } = this.#options;
    for (const { startNameService, startResidentService } of this.#features) {
      if (mode === 'up')
        this.#names ??= startNameService?.({ note: (text) => this.#messages.report('names', text), origins });
      this.#resident ??= startResidentService?.({
        pools: this.#profiles.pools,
        hooks: this.#features,
        mode,
        reload: () => this.#update(),
        retire: (cause) => (mode === 'up' ? void this.#resident?.drain() : this.#stopped.resolve(cause)),
        log: (text) => this.#messages.log(text),
      });
    }
    await this.#update();
    await this.#names?.ready();
  }

  #isInDemand(): boolean {
    const isLoggedIn = this.#profiles.sessions.some(({ logins }) => logins.login !== undefined);
    try {
      return isLoggedIn && (this.#resident?.idleMs() ?? Infinity) < ON_DEMAND_IDLE_MS;
    } catch {
      // The files that advertise the resident service are unreadable, so no other program can find this process.
      return false;
    }
  }

  #update(): Promise<void> {
    return (this.#updates = this.#updates
      .then(async () => ((await this.#profiles.update()) ? this.#names?.update(this.#profiles.sessions) : undefined))
      .catch((error: unknown) => this.#messages.report('profiles', errorMessage(error))));
  }

  async #handle(request: ControlRequest): Promise<unknown> {
    if (request.kind === 'stop') {
      this.#stopped.resolve('xylem down');
      return this.#closed.promise;
    }
    await this.#update();
    if (request.kind === 'status') return this.#status();
    if (request.kind !== 'login' && request.kind !== 'factor') return answerNodeRequest(request, this.#profiles);
    const session = this.#profiles.sessionAt(request.directory);
    if (session === undefined) return null;
    const { logins } = session;
    if (request.kind === 'factor') return logins.obtainFactor(request.target, request.refused);
    return (logins.login?.notAfterMs ?? 0) > Date.now() || logins.obtainLogin('a command', logins.login?.cert);
  }

  async #status(): Promise<BackgroundStatus> {
    await this.#names?.ready();
    return {
      pid: process.pid,
      version: VERSION,
      startedAt: this.#startedAt,
      options: [...this.#options.args],
      log: this.#messages.file,
      names: this.#names?.status() ?? { state: 'not-installed', detail: 'this build serves no names' },
      profiles: this.#profiles.status,
      messages: this.#messages.recent,
    };
  }
}

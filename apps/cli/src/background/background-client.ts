import type { Socket } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { errorMessage } from '@xylem/base';
import { TransportSelector, setClientTransport } from '@xylem/net';
import { VERSION } from '@xylem/service/version';
import { backgroundFile } from '@xylem/client/background/control';
import type { ControlRequest } from '@xylem/client/background/control';
import { nextSignal } from '@xylem/client/terminal/signals';
import { lendNodes } from '@xylem/client/cluster/requestable-nodes';
import { readBackgroundDial } from '@xylem/client/dial/background-dial';
import { disableProgress } from '@xylem/client/terminal/progress';
import type { CliFeature } from '@xylem/client/feature';
import type { NameService } from '@xylem/client/local/name-service';
import { setNameWatchers } from '@xylem/client/cluster/name-cache';
import { startControlServer } from './control-server.ts';
import { BackgroundMessages } from './messages.ts';
import { watchNetworkChanges } from './network-changes.ts';
import { ServedProfiles } from './served-profiles.ts';
import type { SessionOptions } from './served-profiles.ts';
import type { BackgroundStatus } from './status.ts';

/** Commands announce their changes. This check finds those of editors and of earlier releases. */
const UPDATE_INTERVAL_MS = 5_000;

export interface BackgroundOptions extends SessionOptions {
  /** Web origins that may send requests to nodes by name. */
  readonly origins: readonly string[];
  /** These options as command-line arguments. */
  readonly args: readonly string[];
}

/** The process that `xylem up` starts. It serves names, saved forwards and other commands, for all profiles. */
export class BackgroundClient {
  readonly #options: BackgroundOptions;
  readonly #features: readonly CliFeature[];
  readonly #messages: BackgroundMessages;
  readonly #profiles: ServedProfiles;
  readonly #startedAt = new Date().toISOString();
  readonly #stopped = Promise.withResolvers<string>();
  #names: NameService | undefined;
  #updates = Promise.resolve();

  /** @param echo Receives a copy of the log. */
  constructor(options: BackgroundOptions, features: readonly CliFeature[], echo: (text: string) => void) {
    this.#options = options;
    this.#features = features;
    this.#messages = new BackgroundMessages(backgroundFile('log'), echo);
    this.#profiles = new ServedProfiles(options, this.#messages, features);
  }

  /** Runs until `xylem down` or a signal. The caller must then end the process. */
  async run(): Promise<void> {
    disableProgress();
    setNameWatchers(this.#features);
    setClientTransport(new TransportSelector({ mode: 'auto', delegate: (to) => this.#profiles.transportFor(to) }));
    const control = await startControlServer((request, socket) => this.#handle(request, socket));
    process.on('uncaughtExceptionMonitor', (error) => this.#messages.log(`crashed: ${error.stack}`));
    void nextSignal().then((signal) => this.#stopped.resolve(`received ${signal}`));
    this.#names = this.#features
      .find((feature) => feature.startNameService)
      ?.startNameService?.({
        note: (text) => this.#messages.report('names', text),
        origins: this.#options.origins,
      });
    await this.#update();
    await this.#names?.ready();
    this.#messages.log(`the background client ${VERSION} is running`);
    const timer = setInterval(() => {
      if (control.isCurrent()) void this.#update();
      else this.#stopped.resolve(`${backgroundFile('endpoint.json')} was removed or replaced`);
    }, UPDATE_INTERVAL_MS);
    const stopWatching = watchNetworkChanges((cause) => {
      this.#messages.log(`reconnecting because ${cause}`);
      for (const session of this.#profiles.sessions) session.reconnect(cause);
    });
    this.#messages.log(`stopping: ${await this.#stopped.promise}`);
    clearInterval(timer);
    stopWatching();
    control.close();
    this.#profiles.close();
    // The resets must leave before the names stop working and the process ends.
    await nextTurn();
    this.#names?.close();
    await nextTurn();
  }

  #update(): Promise<void> {
    return (this.#updates = this.#updates
      .then(async () => ((await this.#profiles.update()) ? this.#names?.update(this.#profiles.sessions) : undefined))
      .catch((error: unknown) => this.#messages.report('profiles', errorMessage(error))));
  }

  async #handle(request: ControlRequest, socket: Socket): Promise<unknown> {
    // The command learns that this process has ended when its socket closes.
    if (request.kind === 'stop') return this.#stopped.resolve('xylem down');
    await this.#update();
    if (request.kind === 'status') return this.#status();
    const session = this.#profiles.sessionAt(request.directory);
    if (session === undefined) return null;
    if (request.kind === 'dial') return session.relay(socket, request.context, readBackgroundDial(request.open));
    if (request.kind === 'nodes') return lendNodes(session.config, request.context, request.leaf);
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

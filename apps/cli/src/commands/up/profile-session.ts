import { existsSync } from 'node:fs';
import type { Duplex } from 'node:stream';
import { errorMessage, formatTarget } from '@xylem/base';
import type { Target } from '@xylem/base';
import type { Connection, DatagramEndpoint, Endpoint } from '@xylem/connection';
import { sendAccess } from '@xylem/client/access/access-requests';
import type { ClientConfig } from '@xylem/client/profiles/config';
import { LoginRefusedError } from '@xylem/client/dial/dial-errors';
import { Dialler } from '@xylem/client/dial/dialler';
import type { DialOptions } from '@xylem/client/dial/dialler';
import { nameProfileInRemedies } from '@xylem/client/profiles/profiles';
import type { Profile } from '@xylem/client/profiles/profiles';
import { LoginRequiredError, identityFiles } from '@xylem/client/cluster/root-proxy-client';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { refuseClient } from '@xylem/client/dial/dial-hooks';
import type { DialHooks, FailedDial } from '@xylem/client/dial/dial-hooks';
import { SiteCache } from '../../shared/local-proxy/site-cache.ts';
import { LoginKeeper } from './login-keeper.ts';
import type { LoginKeeperOptions } from './login-keeper.ts';
import { RequestWatch } from './request-watch.ts';

/**
 * The background client's connections to one deployment. Unlike a Dialler, a session survives the end of a login, and
 * makes new connections wait for the next login.
 */
export class ProfileSession {
  readonly profile: Profile;
  readonly config: ClientConfig;
  readonly sites: SiteCache;
  readonly logins: LoginKeeper;
  readonly requests: RequestWatch;
  /** Shows the reason for a failed connection, or a warning, to the user. */
  readonly failed: (error: unknown) => void;
  readonly #hooks: readonly DialHooks[];
  #dialler: Dialler | undefined;
  #isClosed = false;

  constructor(profile: Profile, options: Omit<LoginKeeperOptions, 'profile'>, hooks: readonly DialHooks[]) {
    this.#hooks = hooks;
    this.profile = profile;
    this.config = options.config;
    this.sites = new SiteCache(options.config);
    this.logins = new LoginKeeper({ ...options, profile: profile.name });
    this.requests = new RequestWatch(
      () => sendAccess(options.config, { action: 'list' }),
      (text) => options.messages.announce(profile.name, text),
    );
    this.failed = (error) =>
      options.messages.report(profile.name, nameProfileInRemedies(errorMessage(error), options.config.identityDir));
  }

  get connectionCount(): number {
    return this.#dialler?.connectionCount ?? 0;
  }

  /** Like `Dialler.dial`, but prompts the user and waits if a new login or a second factor is needed. */
  async dial(target: Target, options?: DialOptions): Promise<Endpoint> {
    const used = this.logins.login?.cert;
    try {
      return await this.#dialOnce(target, options);
    } catch (error) {
      if (!(error instanceof LoginRequiredError || error instanceof LoginRefusedError)) throw error;
      if (!(await this.logins.obtainLogin(formatTarget(target), used))) throw error;
      if (this.logins.login?.cert === used) this.reloadLogin();
      return this.#dialOnce(target, options);
    }
  }

  carry(node: Endpoint, socket: Duplex | DatagramEndpoint): Connection {
    return this.#requireDialler().carry(node, socket);
  }

  refuse(failed: FailedDial): boolean {
    return refuseClient(this.#hooks, this.config.identityDir, failed);
  }

  async open(target: Target): Promise<Duplex> {
    const node = await this.dial(target);
    return this.#requireDialler().toStream(node);
  }

  /** Picks up a new login. After a logout, resets the connections and discards the login's private key. */
  reloadLogin(): void {
    const hadLogin = this.logins.login !== undefined;
    this.logins.reload();
    if (existsSync(identityFiles(this.config.identityDir).cert)) return this.#dialler?.reloadLogin();
    if (hadLogin) this.logins.cancelPrompts();
    this.#disconnect();
  }

  reconnect(cause: string): void {
    this.#dialler?.reconnect(cause);
  }

  close(): void {
    this.#isClosed = true;
    this.logins.close();
    this.#disconnect();
  }

  async #dialOnce(target: Target, options?: DialOptions): Promise<Endpoint> {
    const dialler = this.#requireDialler();
    const node = await dialler.dial(target, options);
    if (dialler === this.#dialler) return node;
    node.reset('cancelled', 'the user logged out');
    throw this.#interruptedError(target);
  }

  async #obtainFactor(target: Target, refused: string | undefined): Promise<boolean> {
    const dialler = this.#dialler;
    const isVerified = await this.logins.obtainFactor(formatTarget(target), refused);
    if (dialler !== this.#dialler) throw this.#interruptedError(target);
    return isVerified;
  }

  #interruptedError(target: Target): CommandError {
    const cause = this.#isClosed ? 'the profile was disconnected' : 'you logged out';
    return new CommandError(STATUS.denied, `${cause} while connecting to ${formatTarget(target)}`);
  }

  #requireDialler(): Dialler {
    if (this.#isClosed) throw new CommandError(STATUS.unavailable, `profile ${this.profile.name} is no longer in use`);
    return (this.#dialler ??= new Dialler(this.config, this.failed, {
      factorPrompt: { renew: (target, refused) => this.#obtainFactor(target, refused) },
      hooks: this.#hooks,
    }));
  }

  #disconnect(): void {
    this.#dialler?.resetConnections();
    this.#dialler?.close();
    this.#dialler = undefined;
  }
}

import { readMfaProof } from '@xylem/api';
import type { LoginProof } from '@xylem/api';
import { errorMessage } from '@xylem/base';
import type { ClientConfig } from '@xylem/client/profiles/config';
import { commandFor } from '@xylem/client/profiles/profiles';
import { logInFromBrowser, verifyFromBrowser } from './browser-answers.ts';
import type { BackgroundMessages } from './messages.ts';
import { PendingPrompt } from './pending-prompt.ts';
import type { PromptOptions } from './pending-prompt.ts';
import type { DueStatus } from '../../shared/background/status.ts';
import { readStoredLogin, renewLogin } from '../../shared/login/stored-login.ts';
import type { StoredLoginFacts } from '../../shared/login/stored-login.ts';

/** How long the registry accepts a device code and a second-factor challenge, respectively. */
const LOGIN_PROMPT_MS = 600_000;
const FACTOR_PROMPT_MS = 300_000;
const WORKLOAD_RETRY_MS = 10_000;

export interface LoginKeeperOptions {
  readonly profile: string;
  readonly config: ClientConfig;
  readonly messages: BackgroundMessages;
  /** How long a connection waits for the user. */
  readonly waitMs: number;
  /** Reads a service account's credential. With it, the login is renewed without a user. */
  readonly workloadProof: (() => Promise<LoginProof>) | undefined;
}

type PromptDetails = Omit<PromptOptions, 'announce' | 'log'>;

/** Obtains a new login or a second factor for one profile whenever either is needed. */
export class LoginKeeper {
  readonly #options: LoginKeeperOptions;
  readonly #prompts = new Map<DueStatus['kind'], PendingPrompt>();
  #login: StoredLoginFacts | undefined;
  /** The certificate for which the user has already received an expiry warning. */
  #warnedAbout = '';
  #renewal: Promise<boolean> | undefined;
  #renewalEndedAt = -Infinity;
  #isClosed = false;

  constructor(options: LoginKeeperOptions) {
    this.#options = options;
  }

  get login(): StoredLoginFacts | undefined {
    return this.#login;
  }

  get due(): DueStatus[] {
    return [...this.#prompts.values()].filter(({ isOpen }) => isOpen).map(({ status }) => status);
  }

  reload(): void {
    this.#login = readStoredLogin(this.#options.config.identityDir);
    for (const prompt of this.#prompts.values()) prompt.check();
  }

  /**
   * Renews a service account's login at half of its lifetime. A user is prompted to log in shortly before the login
   * expires, but only if connections are open.
   */
  renewAhead(hasConnections: boolean): void {
    if (this.#login === undefined) return;
    const { cert, issuedAtMs, notAfterMs } = this.#login;
    const leftMs = notAfterMs - Date.now();
    if (leftMs > (notAfterMs - issuedAtMs) / 2) return;
    const { workloadProof } = this.#options;
    if (workloadProof !== undefined) return void this.#renewWorkload(workloadProof);
    if (!hasConnections || leftMs > LOGIN_PROMPT_MS || cert === this.#warnedAbout) return;
    this.#warnedAbout = cert;
    const at = new Date(notAfterMs).toLocaleTimeString('en-GB', { hour: '2-digit', minute: '2-digit' });
    this.#open(this.#loginPrompt(`your login expires at ${at}, which closes your open connections`, cert));
  }

  /** Obtains a new login. Resolves with whether a certificate other than `refused` has been stored. */
  async obtainLogin(subject: string, refused: string | undefined): Promise<boolean> {
    const prompt = this.#loginPrompt(`${subject} needs a new login`, refused);
    const { workloadProof } = this.#options;
    return workloadProof === undefined ? this.#wait(prompt) : prompt.isAnswered() || this.#renewWorkload(workloadProof);
  }

  /** Prompts for a second factor. Resolves with whether an MFA statement other than `refused` has been stored. */
  async obtainFactor(subject: string, refused: string | undefined): Promise<boolean> {
    if (this.#options.workloadProof !== undefined) return false;
    const { config } = this.#options;
    return this.#wait({
      kind: 'second-factor',
      reason: `${subject} needs a second factor`,
      command: commandFor(config.identityDir, 'mfa verify'),
      lifetimeMs: FACTOR_PROMPT_MS,
      isAnswered: () => readMfaProof(config.identityDir) !== refused,
      askInBrowser: (offer, signal) => verifyFromBrowser(config.identityDir, offer, signal),
    });
  }

  /** Ends the prompts, so that an approval that is still outstanding cannot undo a logout. */
  cancelPrompts(): void {
    for (const prompt of this.#prompts.values()) prompt.close();
  }

  close(): void {
    this.#isClosed = true;
    this.cancelPrompts();
  }

  #loginPrompt(reason: string, refused: string | undefined): PromptDetails {
    const { config, messages, profile } = this.#options;
    return {
      kind: 'login',
      reason,
      command: commandFor(config.identityDir, 'login'),
      lifetimeMs: LOGIN_PROMPT_MS,
      isAnswered: () => (readStoredLogin(config.identityDir)?.cert ?? refused) !== refused,
      askInBrowser: (offer, signal) =>
        logInFromBrowser(config, offer, signal, (problem) => messages.report(profile, problem)),
    };
  }

  async #wait(details: PromptDetails): Promise<boolean> {
    const deadline = performance.now() + this.#options.waitMs;
    while (!details.isAnswered()) {
      if (this.#isClosed) return false;
      // A second factor belongs to a login, so nobody can verify one after a logout.
      if (details.kind === 'second-factor' && readStoredLogin(this.#options.config.identityDir) === undefined)
        return false;
      const prompt = this.#open(details);
      if (await prompt.wait(Math.max(0, deadline - performance.now()))) return true;
      // If the prompt is still open, this connection cannot wait any longer. Otherwise, loop to open a new prompt.
      if (prompt.isOpen) return false;
    }
    return true;
  }

  #open(details: PromptDetails): PendingPrompt {
    const { profile, messages } = this.#options;
    const existing = this.#prompts.get(details.kind);
    existing?.check();
    if (existing?.isOpen === true) return existing;
    const prompt = new PendingPrompt({
      ...details,
      announce: (due) => messages.prompt(profile, due),
      log: (text) => messages.log(`${profile}: ${text}`),
    });
    this.#prompts.set(details.kind, prompt);
    return prompt;
  }

  async #renewWorkload(readProof: () => Promise<LoginProof>): Promise<boolean> {
    if (performance.now() - this.#renewalEndedAt < WORKLOAD_RETRY_MS) return false;
    const { profile, config, messages } = this.#options;
    this.#renewal ??= readProof()
      .then(async (proof) => {
        await renewLogin(config, proof, (problem) => messages.report(profile, problem));
        messages.log(`${profile}: renewed the login`);
        return true;
      })
      .catch((error: unknown) => {
        messages.report(profile, `cannot renew the login: ${errorMessage(error)}`);
        return false;
      })
      .finally(() => ([this.#renewal, this.#renewalEndedAt] = [undefined, performance.now()]));
    return this.#renewal;
  }
}

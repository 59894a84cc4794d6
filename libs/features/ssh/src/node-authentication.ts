/** The client side of SSH authentication (RFC 4252 and RFC 4256), with the node's questions relayed to the user. */
import type { AnyAuthMethod, Client, NextAuthHandler, ParsedKey } from 'ssh2';
import { SshMessage, SshMessageReader } from './messages.ts';
import { sendNewPassword } from './ssh2-internals/requests.ts';
import type { SshTransport } from './transport.ts';

/** One round of a node's login prompts (RFC 4256, 3.2). */
export interface NodeChallenge {
  readonly name: string;
  readonly instruction: string;
  readonly prompts: readonly { readonly text: string; readonly isEchoed: boolean }[];
  /** Why the previous attempt failed, if there was one. */
  readonly problem?: string;
}

/**
 * A password or key for a server that does not accept the certificate. If the password is empty, the server's prompts
 * are relayed to the user.
 */
export type NodeCredential =
  | { readonly kind: 'password'; readonly password: string }
  | { readonly kind: 'key'; readonly key: string; readonly passphrase: string };

/** The user's side of a login. A question resolves to undefined if the user cancels or does not answer in time. */
export interface LoginDialogue {
  /**
   * Asks for a password or key. Without this function, passwords are requested with `challenge`.
   *
   * @param problem Why the previous attempt failed, or empty.
   * @param isContinued Whether the node has already accepted an earlier step of a multi-step login.
   */
  readonly credential?: (login: string, problem: string, isContinued: boolean) => Promise<NodeCredential | undefined>;
  /** Asks one round of questions, and resolves to one answer for each. */
  readonly challenge: (challenge: NodeChallenge) => Promise<readonly string[] | undefined>;
  /** Shows a message from the node that needs no answer, such as a banner. */
  readonly notice: (text: string) => void;
}

export interface NodeAuthenticatorDeps {
  readonly login: string;
  readonly dialogue: LoginDialogue;
  /** Called when the node rejects something that the user entered. */
  readonly onRejected: () => void;
}

const KEYBOARD = 'keyboard-interactive';
const MAX_TRIES = 5;
/** Maximum keyboard-interactive attempts before falling back to password authentication, as in OpenSSH. */
const MAX_KEYBOARD_TRIES = 3;
/** Maximum authentication messages from a node, which could otherwise prompt indefinitely. */
const MAX_MESSAGES = 256;
const MAX_PROMPTS = 32;
const MAX_NOTICE_CHARACTERS = 65_536;
/** ssh2 documents `false` for a client that has no more methods, but its types omit that. */
const NO_MORE = false as never;
/** Matches "Password:", "alice's password:" and "Password for alice@host:", but not "One-time password:". */
const PASSWORD_PROMPT = /^(?:\S+'s |unix |ldap )?password(?: for \S+)? ?:\s*$/i;

/**
 * Tries the certificate and then the user's credentials, until the node accepts one or the attempt limit is reached.
 */
export class NodeAuthenticator {
  readonly #deps: NodeAuthenticatorDeps;
  /** The certificate, until it has been offered. */
  #certificate: Promise<ParsedKey | undefined> | undefined;
  /** The password for the current attempt, if the user entered it before the node asked. */
  #password: string | undefined;
  #method = 'none';
  /** Whether the current attempt contains something that the user entered. */
  #hasInput = false;
  /** Whether the node accepted the current attempt as one of several required steps. */
  #isPartial = false;
  #isContinued = false;
  #problem = '';
  #tries = 0;
  #keyboardTries = 0;
  #messages = 0;
  #noticeCharacters = 0;
  #cancel: () => void = () => undefined;

  constructor(deps: NodeAuthenticatorDeps) {
    this.#deps = deps;
  }

  /**
   * Observes a client that has just started connecting with `next` as its `authHandler`.
   *
   * @param cancel Aborts the login.
   */
  attach(
    client: Client,
    transport: SshTransport,
    certificate: Promise<ParsedKey | undefined>,
    cancel: () => void,
  ): void {
    this.#certificate = certificate;
    this.#cancel = cancel;
    transport.onMessage = (payload) => this.#observe(payload);
    client.once('ready', () => {
      transport.onMessage = () => false;
      this.#password = undefined;
    });
    client.on('banner', (text) => this.#notice(text));
    client.on('change password', (prompt) => void this.#changePassword(client, prompt).catch(cancel));
  }

  /** Chooses the next attempt. `methods` is null on the first call, so the "none" method is sent to discover them. */
  next(methods: readonly string[] | null, attempt: NextAuthHandler): void {
    if (methods === null) return attempt('none');
    this.#choose(methods)
      .then((method) => {
        this.#method = method?.type ?? 'none';
        attempt(method ?? NO_MORE);
      })
      .catch(this.#cancel);
  }

  /** Reads what ssh2 does not report: partial success with an RSA key, and messages without a prompt. */
  #observe(payload: Buffer): boolean {
    if ((payload[0] ?? 0) < SshMessage.USERAUTH_REQUEST) return false;
    this.#messages += 1;
    if (this.#messages > MAX_MESSAGES) throw new Error('too many authentication messages');
    const fields = new SshMessageReader(payload);
    if (payload[0] === SshMessage.USERAUTH_FAILURE) {
      fields.string();
      this.#isPartial ||= fields.boolean();
    } else if (payload[0] === SshMessage.USERAUTH_INFO_REQUEST && this.#method === KEYBOARD) {
      const [name, instruction, , count] = [fields.string(), fields.string(), fields.string(), fields.uint32()];
      if (count > MAX_PROMPTS) throw new Error(`the node sent too many prompts (limit ${MAX_PROMPTS})`);
      if (count === 0) for (const text of [name, instruction]) this.#notice(text.toString());
    }
    return false;
  }

  #notice(text: string): void {
    this.#noticeCharacters += text.length;
    if (text !== '' && this.#noticeCharacters <= MAX_NOTICE_CHARACTERS)
      this.#deps.dialogue.notice(text.endsWith('\n') ? text : `${text}\n`);
  }

  /** Updates the state after an authentication attempt that did not complete the login. */
  #finishAttempt(): void {
    if (this.#isPartial) {
      this.#isContinued = true;
      this.#keyboardTries = 0;
      this.#problem = '';
    } else if (this.#hasInput) {
      this.#tries += 1;
      if (this.#method === KEYBOARD) this.#keyboardTries += 1;
      this.#problem = `The node rejected the ${this.#method === KEYBOARD ? 'answer' : 'password or key'}.`;
      this.#deps.onRejected();
    } else if (this.#method === KEYBOARD) {
      // The node offers keyboard-interactive authentication but sent no prompt, so do not try that method again.
      this.#keyboardTries = MAX_KEYBOARD_TRIES;
    }
    this.#isPartial = this.#hasInput = false;
    this.#password = undefined;
  }

  async #choose(methods: readonly string[]): Promise<AnyAuthMethod | undefined> {
    const { login: username, dialogue } = this.#deps;
    this.#finishAttempt();
    if (methods.includes('publickey')) {
      const key = await this.#certificate;
      this.#certificate = undefined;
      if (key !== undefined) return { type: 'publickey', username, key };
    }
    if (this.#tries >= MAX_TRIES) return undefined;
    const hasPassword = methods.includes('password');
    const hasKeyboard = methods.includes(KEYBOARD) && this.#keyboardTries < MAX_KEYBOARD_TRIES;
    // Show the credential form only if the user has a choice: at the first step, or if the node accepts keys.
    const wantsForm = methods.includes('publickey') || (hasPassword && !this.#isContinued);
    if (dialogue.credential !== undefined && wantsForm) {
      const credential = await dialogue.credential(username, this.#takeProblem(), this.#isContinued);
      return credential && this.#attemptWith(credential, hasPassword, hasKeyboard);
    }
    if (hasKeyboard) return this.#keyboardAttempt();
    if (!hasPassword) return undefined;
    const [password = ''] = (await this.#ask('', [`Password of ${username} on the node: `])) ?? [];
    return password === '' ? undefined : this.#attemptWith({ kind: 'password', password }, true, false);
  }

  #attemptWith(credential: NodeCredential, hasPassword: boolean, hasKeyboard: boolean): AnyAuthMethod {
    const { login: username } = this.#deps;
    this.#hasInput = true;
    if (credential.kind === 'key')
      return { type: 'publickey', username, key: credential.key, passphrase: credential.passphrase };
    const { password } = credential;
    this.#password = password === '' ? undefined : password;
    // Prefer keyboard-interactive, the only method in which PAM can ask for a second factor or a new password. If the
    // user has entered a password, prefer it only on the first attempt, because some nodes use this method for other
    // kinds of prompts.
    const prefersKeyboard = !hasPassword || password === '' || (this.#keyboardTries === 0 && this.#tries === 0);
    return hasKeyboard && prefersKeyboard ? this.#keyboardAttempt() : { type: 'password', username, password };
  }

  #keyboardAttempt(): AnyAuthMethod {
    return {
      type: KEYBOARD,
      username: this.#deps.login,
      prompt: (name, instruction, _language, asked, finish) => {
        const prompts = asked.map(({ prompt, echo }) => ({ text: prompt, isEchoed: echo === true }));
        this.#answer({ name, instruction, prompts })
          .then((answers) => (answers === undefined ? this.#cancel() : finish([...answers])))
          .catch(this.#cancel);
      },
    };
  }

  /** Answers a password prompt with the password that the user has already entered, and relays every other prompt. */
  async #answer(challenge: NodeChallenge): Promise<readonly string[] | undefined> {
    const password = this.#password;
    const index = challenge.prompts.findIndex(({ text, isEchoed }) => !isEchoed && PASSWORD_PROMPT.test(text));
    this.#hasInput = true;
    if (password === undefined || index === -1) return this.#relay(challenge);
    this.#password = undefined;
    const prompts = challenge.prompts.toSpliced(index, 1);
    if (prompts.length > 0) return (await this.#relay({ ...challenge, prompts }))?.toSpliced(index, 0, password);
    this.#notice(challenge.instruction);
    return [password];
  }

  /** Handles SSH_MSG_USERAUTH_PASSWD_CHANGEREQ (RFC 4252, 8). */
  async #changePassword(client: Client, prompt: string): Promise<void> {
    for (let tries = 0; tries < MAX_TRIES; tries += 1) {
      const [password, repeated] = (await this.#ask(prompt, ['New password: ', 'Retype new password: '])) ?? [];
      if (password === undefined || password === '') break;
      if (password === repeated) return sendNewPassword(client, this.#deps.login, this.#password ?? '', password);
      this.#problem = 'The passwords do not match.';
    }
    this.#cancel();
  }

  #ask(instruction: string, questions: readonly string[]): Promise<readonly string[] | undefined> {
    return this.#relay({ name: '', instruction, prompts: questions.map((text) => ({ text, isEchoed: false })) });
  }

  async #relay(challenge: NodeChallenge): Promise<readonly string[] | undefined> {
    const answers = await this.#deps.dialogue.challenge({ ...challenge, problem: this.#takeProblem() });
    return answers?.length === challenge.prompts.length ? answers : undefined;
  }

  #takeProblem(): string {
    const problem = this.#problem;
    this.#problem = '';
    return problem;
  }
}

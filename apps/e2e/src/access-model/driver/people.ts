/** The secrets and logins of the users. It logs in with the CLI's library, because a process for each is too slow. */
import { randomBytes } from 'node:crypto';
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { DOMAIN } from '@xylem/harness';
import { simulateBrowserLogin } from '@xylem/testkit';
import { Secret } from '@xylem/pki';
import {
  ACCESS_TOKEN_FILE,
  SingleSignOnFlow,
  answerMfaChallenge,
  createCliCallback,
  logIn,
  sendAccountRequest,
  startMfaChallenge,
} from '@xylem/api';
import type { LoginProof, LoginSigner, MfaPrompt } from '@xylem/api';
import { apiKeyLoginProof } from '@xylem/api/workloads';
import ssh2 from 'ssh2';
import { computeTotp } from '@xylem/e2e-kit/totp';
import type { Program } from './programs.ts';
import { toEnrolmentAddresses } from './registry.ts';

/** What was last given to a user name. It is kept after the user is removed, so that it can be tried again. */
export interface Person {
  password: string;
  apiKey?: { readonly id: string; readonly secret: string };
  invitation?: string;
  readonly sshKey: { readonly private: string; readonly public: string };
  totpSecret: string;
  recoveryCodes: string[];
  lastLoginAtMs: number;
}

export interface Session {
  readonly directory: string;
  readonly token: string;
  /** The flags with which `xylem` uses this login. */
  readonly flags: readonly string[];
  /** For a delegated login, selects it in a home whose default profile is the full login. */
  readonly besideFullLogin?: NodeJS.ProcessEnv;
  readonly startedAtMs: number;
  readonly hasPresentedFactor: boolean;
  downloadPath: string;
  /** The CLI processes that keep running for this login, with the local port of each. */
  readonly listeners: Map<string, { readonly program: Program; readonly port: number }>;
}

/** Any port will do, because the redirect to it is never followed. */
const CALLBACK_PORT = 7_299;
const MIN_RECOVERY_CODES = 2;

export class People {
  readonly #persons = new Map<string, Person>();
  readonly #sessions = new Map<string, Session>();
  readonly #directory: string;
  readonly #root: string;
  readonly #trust: () => string;

  constructor(directory: string, root: string, trust: () => string) {
    this.#directory = directory;
    this.#root = root;
    this.#trust = trust;
  }

  person(name: string): Person {
    const known = this.#persons.get(name);
    if (known !== undefined) return known;
    const sshKey = ssh2.utils.generateKeyPairSync('ecdsa', { bits: 256 });
    const person = { password: '', sshKey, totpSecret: '', recoveryCodes: [], lastLoginAtMs: 0 };
    this.#persons.set(name, person);
    return person;
  }

  /** Runs `set` with a new password, and remembers the password if it succeeds. */
  async choosePassword(name: string, set: (password: string) => Promise<unknown>): Promise<void> {
    const password = randomBytes(12).toString('hex');
    await set(password);
    this.person(name).password = password;
  }

  session(login: string): Session {
    const session = this.#sessions.get(login);
    if (session === undefined) throw new Error(`there is no login ${login}`);
    return session;
  }

  /** Delays a login if necessary, because a login is identified by the second in which it was issued. */
  async inOwnSecond(user: string, start: () => Promise<unknown>): Promise<void> {
    const person = this.person(user);
    await sleep(Math.max(0, Math.ceil((person.lastLoginAtMs + 1) / 1_000) * 1_000 - Date.now()));
    await start();
    person.lastLoginAtMs = Date.now();
  }

  /** Logs in, and replaces the earlier login of that name. Rejects with an EnrolmentError. */
  async logIn(login: string, user: string, isSignOn: boolean, sign?: LoginSigner): Promise<Session> {
    const person = this.person(user);
    const directory = mkdtempSync(join(this.#directory, 'login-'));
    // On a real device, the new login is stored beside what the previous one has saved.
    for (const name of ['logouts', 'known-sites']) {
      const saved = join(this.#sessions.get(login)?.directory ?? directory, name);
      if (existsSync(saved)) cpSync(saved, join(directory, name), { recursive: true });
    }
    let hasPresentedFactor = false;
    const promptMfa: MfaPrompt = (...prompt) => ((hasPresentedFactor = true), this.#answer(person)(...prompt));
    const proof = isSignOn ? this.#signOnProof(user) : secretProof(user, person);
    const addresses = toEnrolmentAddresses(this.#root);
    await this.inOwnSecond(user, () =>
      logIn({ directory, addresses, domain: DOMAIN, trust: this.#trust(), proof, promptMfa, sign }),
    );
    const startedAtMs = person.lastLoginAtMs;
    const token = readFileSync(join(directory, ACCESS_TOKEN_FILE), 'utf8').trim();
    const flags = ['--root', this.#root, '--identity-dir', directory];
    const session = {
      directory,
      token,
      flags,
      startedAtMs,
      hasPresentedFactor,
      downloadPath: '',
      listeners: new Map(),
    };
    this.forget(login);
    this.#sessions.set(login, session);
    if (hasPresentedFactor) await this.#replenishCodes(person, directory);
    return session;
  }

  /** Keeps the login that `create` writes to a directory. It has no access token, so attempts present a useless one. */
  async addDelegated(parent: string, login: string, create: (directory: string) => Promise<unknown>): Promise<void> {
    const directory = mkdtempSync(join(this.#directory, 'login-'));
    await create(directory);
    this.forget(login);
    const flags = ['--root', this.#root, '--identity-dir', directory];
    const [home, root] = [`${directory}-home`, [this.#root]];
    mkdirSync(join(home, 'xylem'), { recursive: true });
    writeFileSync(
      join(home, 'xylem', 'client.yaml'),
      JSON.stringify({ root, identityDir: this.session(parent).directory }),
    );
    const besideFullLogin = { XDG_CONFIG_HOME: home, XYLEM_IDENTITY_DIR: directory };
    this.#sessions.set(login, {
      ...this.session(parent),
      besideFullLogin,
      directory,
      token: 'none',
      flags,
      listeners: new Map(),
    });
  }

  /** Verifies a second factor for a login, after setting one up unless `hasFactor`. */
  async verify(login: string, user: string, hasFactor: boolean): Promise<void> {
    const [{ directory }, person] = [this.session(login), this.person(user)];
    const enrolment = { change: { action: 'add-totp' }, currentPassword: person.password };
    const challenge = hasFactor
      ? await startMfaChallenge(directory, () => undefined)
      : (await sendAccountRequest(directory, enrolment)).mfaChallenge;
    if (challenge === undefined) throw new Error('the registry sent no challenge');
    await answerMfaChallenge(directory, challenge, this.#answer(person), () => undefined);
    await this.#replenishCodes(person, directory);
  }

  /** Discards every recovery code, for when the registry may have invalidated them. */
  discardRecoveryCodes(): void {
    for (const person of this.#persons.values()) person.recoveryCodes = [];
  }

  /** Ends the processes of a login and forgets it. */
  forget(login: string): void {
    for (const { program } of this.#sessions.get(login)?.listeners.values() ?? []) program.close();
    this.#sessions.delete(login);
  }

  /** Answers with recovery codes where possible, because an authenticator app has only one code every 30 s. */
  #answer(person: Person): MfaPrompt {
    return async ({ enrolment }, send) => {
      if (enrolment !== undefined) Object.assign(person, { totpSecret: enrolment.secret, recoveryCodes: [] });
      const code = person.recoveryCodes.pop() ?? computeTotp(person.totpSecret, enrolment === undefined ? 1 : 0);
      const answer = await send(code);
      person.recoveryCodes.push(...(answer.recoveryCodes ?? []));
      return answer;
    };
  }

  async #replenishCodes(person: Person, directory: string): Promise<void> {
    if (person.recoveryCodes.length >= MIN_RECOVERY_CODES) return;
    const request = { change: { action: 'new-recovery-codes' }, currentPassword: person.password || undefined };
    person.recoveryCodes = [...((await sendAccountRequest(directory, request)).recoveryCodes ?? [])];
  }

  #signOnProof(user: string): LoginProof {
    return {
      kind: 'singleSignOn',
      run: async (request, registry) => {
        const callback = createCliCallback(CALLBACK_PORT);
        const flow = new SingleSignOnFlow({ request, ...callback });
        const returned = await simulateBrowserLogin(await flow.start(registry.start), user, callback.redirect);
        return flow.finish(new URL(returned), registry.finish);
      },
    };
  }
}

function secretProof(user: string, { password, apiKey }: Person): LoginProof {
  if (apiKey !== undefined) return apiKeyLoginProof(new Secret(apiKey.secret), 'model');
  return { kind: 'password', user, password: new Secret(password) };
}

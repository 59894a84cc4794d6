import { readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { parseHostPort } from '@xylem/net';
import { duration } from '@xylem/status';
import { EnrolmentError, KeyFileError, hasIdentity, readIdentityFolder } from '@xylem/trust/pki';
import type { EnrolmentAddress, Secret, WaysIn } from '@xylem/trust/pki';
import {
  ACCESS_TOKEN_FILE,
  isUserPin,
  logIn,
  logOut,
  shownRoot,
  trustByPin,
  userPinOf,
  waysToLogIn,
} from '@xylem/trust/tokens';
import type { LoginProof } from '@xylem/trust/tokens';
import { Option } from 'commander';
import type { Command } from 'commander';
import { writeClientFile, readClientFile } from '../client/client-file.ts';
import { learnNames, proxyTo } from '../client/root-proxy-client.ts';
import { configDirectory } from '../client/config.ts';
import { CommandError, STATUS } from '../terminal/exit.ts';
import { DEFAULT_DOMAIN, append } from './options.ts';
import { withProgress } from '../terminal/progress.ts';
import { askSecret, askYes, canAsk, canAskSecret, secretFrom } from '../terminal/prompt.ts';
import type { Terminal } from '../terminal/terminal.ts';
import { fetchIdToken } from './single-sign-on.ts';
import { readUserName } from './users.ts';

export interface LoginOptions {
  /** Load balancers in front of root proxies, or root proxies; tried in turn. Later commands talk to them, too. */
  readonly root: readonly string[];
  /** `--access`: the addresses that later commands use instead of `root`. */
  readonly access?: readonly string[] | undefined;
  /** undefined: single sign-on. */
  readonly user: string | undefined;
  readonly pin: string | undefined;
  readonly directory: string;
  readonly domain: string;
}

/** What a login needs of the outside. */
export interface LoginPorts {
  readonly note: (text: string) => void;
  readonly password: () => Promise<Secret<string>>;
  readonly idToken: (ways: NonNullable<WaysIn['oidc']>, nonce: string) => Promise<Secret<string>>;
  /** Whether a person says that this is the pin an administrator told them; undefined: nobody is there to ask. */
  readonly confirmPin: ((pin: string) => Promise<boolean>) | undefined;
}

/** For the names of nodes after a login, which has worked without them. */
const LOOK_MS = 3_000;
const MOST_SHOWN = 5;

/** The text of `xylem login`: until when it lasts, and where everything is. Rejects with a CommandError. */
export async function loginUser(options: LoginOptions, ports: LoginPorts): Promise<string> {
  const directory = resolve(options.directory);
  const addresses = options.root.map(addressOf);
  // Reject a mistyped --access before the password is sent.
  for (const address of options.access ?? []) addressOf(address);
  const { domain } = options;
  try {
    const trust = await trustOf(options, addresses, directory, ports);
    const proof = await proofOf(options, addresses, trust, ports);
    const login = await withProgress('logging in', logIn({ directory, addresses, domain, trust, proof }));
    const { user, access: root = options.root } = options;
    writeClientFile(directory, { root, domain, user, oidc: user === undefined, pin: userPinOf(trust) });
    const { notAfterMs } = login.facts;
    const config = { root, isRootGiven: true, domain, identityDir: directory, timeoutMs: LOOK_MS };
    const nodes = await learnNames(config).then(
      (names) => `\n${names.nodes.length === 0 ? 'no node is there for you yet' : nodesText(names.nodes)}`,
      () => '',
    );
    const left = duration(notAfterMs - Date.now());
    return `logged in as ${login.user} for ${left}, until ${timeText(notAfterMs)}; certificate, key and access token are in ${directory}${nodes}\n`;
  } catch (error) {
    throw explained(error);
  }
}

function addressOf(text: string): EnrolmentAddress {
  const parsed = parseHostPort(text);
  if (parsed !== undefined && parsed.port > 0) return { ...parsed, via: proxyTo(text) };
  throw new CommandError(
    STATUS.usage,
    `${JSON.stringify(text)} is not an address; write host:port, for example root.example:7200`,
  );
}

/** By the pin; by what an earlier login left; or by a person who compares the pin. */
async function trustOf(
  { pin, domain }: LoginOptions,
  addresses: readonly EnrolmentAddress[],
  directory: string,
  { note, confirmPin }: LoginPorts,
): Promise<string> {
  if (pin !== undefined) {
    if (!isUserPin(pin))
      throw new CommandError(STATUS.usage, '--pin is sha256: and 64 hex digits; see xylem users add');
    return trustByPin(addresses, domain, pin);
  }
  if (hasIdentity(directory)) return readIdentityFolder(directory).material.ca;
  const root = await shownRoot(addresses, domain);
  const shown = userPinOf(root);
  if (confirmPin === undefined) {
    throw new CommandError(
      STATUS.usage,
      'nothing says which root cluster is the right one; add --pin sha256:..., which xylem users add prints',
    );
  }
  note(
    `the root cluster at ${addresses.map(({ host, port }) => `${host}:${port}`).join(', ')} shows the pin\n  ${shown}\n`,
  );
  if (await confirmPin(shown)) return root;
  throw new CommandError(STATUS.denied, 'then do not log in there; ask an administrator for the pin');
}

async function proofOf(
  { user, domain }: LoginOptions,
  addresses: readonly EnrolmentAddress[],
  trust: string,
  ports: LoginPorts,
): Promise<LoginProof> {
  if (user !== undefined) return { kind: 'password', user, password: await ports.password() };
  const { oidc } = await waysToLogIn(addresses, domain, trust);
  if (oidc === undefined) {
    throw new CommandError(STATUS.usage, 'there is no single sign-on there; log in with --user NAME');
  }
  return { kind: 'idToken', fetch: (nonce) => ports.idToken(oidc, nonce) };
}

function nodesText(nodes: readonly string[]): string {
  const shown = nodes.slice(0, MOST_SHOWN).join(', ');
  return `you reach ${shown}${nodes.length > MOST_SHOWN ? ` and ${nodes.length - MOST_SHOWN} more: xylem ls` : ''}`;
}

/** In the time zone of this machine. */
function timeText(ms: number): string {
  return new Date(ms).toLocaleString('en-GB', { weekday: 'long', hour: '2-digit', minute: '2-digit' });
}

/** The text of `xylem logout`. Rejects with a CommandError when the login may still count for a thief. */
export async function logOutUser(directory: string): Promise<string> {
  const outcome = await logOut(directory, proxyTo);
  switch (outcome.kind) {
    case 'nobody':
      return 'you were not logged in\n';
    case 'ended':
      return `logged out: the login has ended, and ${directory} holds no key of it\n`;
    case 'untold': {
      const { identity, notAfterMs, detail } = outcome;
      const until = new Date(notAfterMs).toISOString();
      throw new CommandError(
        STATUS.unavailable,
        `${directory} holds no key any more, but the root cluster does not know (${detail}); ` +
          `copies of the keys would work until ${until}; to end that, ask an administrator for: xylem identities revoke ${identity}`,
      );
    }
  }
}

/** The access token of a login, for `xylem login --print-token`. Throws a CommandError when there is none. */
export function readAccessToken(directory: string): string {
  try {
    return `${readFileSync(join(directory, ACCESS_TOKEN_FILE), 'utf8').trim()}\n`;
  } catch (error) {
    throw new CommandError(STATUS.usage, `${directory} holds no access token; log in first: xylem login`, {
      cause: error,
    });
  }
}

function explained(error: unknown): unknown {
  if (error instanceof KeyFileError) return new CommandError(STATUS.usage, error.message, { cause: error });
  if (!(error instanceof EnrolmentError)) return error;
  const text = error.remedy === '' ? error.message : `${error.message}; ${error.remedy}`;
  const status = error.stage !== 'answer' ? STATUS.unavailable : error.final ? STATUS.denied : STATUS.temporary;
  return new CommandError(status, text, { cause: error });
}

interface LoginFlags {
  readonly root?: readonly string[];
  readonly access?: readonly string[];
  readonly user?: string;
  readonly oidc?: boolean;
  readonly browser: boolean;
  readonly pin?: string;
  readonly passwordFile?: string;
  readonly identityDir?: string;
  readonly domain?: string;
  readonly printToken?: boolean;
}

/** Registers `xylem login` and `xylem logout`. */
export function addLoginCommands(program: Command, terminal: Terminal): void {
  const note = (text: string): void => terminal.note(text);
  program
    .command('login')
    .description('log in to a root cluster; options default to those of your last login')
    .option(
      '--root <host:port>',
      'address of a root proxy or its load balancer (port 7200); repeat to add fallbacks',
      append,
    )
    .addOption(new Option('--access <host:port>', 'address for later commands').argParser(append).hideHelp())
    .option('--user <name>', 'log in as this user with a password')
    .option('--oidc', 'log in with single sign-on')
    .option('--no-browser', 'print the single sign-on URL instead of opening a browser')
    .option('--pin <pin>', 'CA pin (sha256:...) printed by xylem users add; required only for the first login')
    .option('--password-file <file>', 'read the password from a file with mode 0600, or - for standard input')
    .option('--identity-dir <directory>', 'directory in which to store your credentials (default: ~/.config/xylem)')
    .option('--domain <name>', `trust domain (default: ${DEFAULT_DOMAIN})`)
    .option('--print-token', 'print the access token of the current login and exit')
    .action(async (_: unknown, self: Command) => {
      const flags = self.optsWithGlobals<LoginFlags>();
      const directory = flags.identityDir ?? configDirectory();
      if (flags.printToken === true) return terminal.out(readAccessToken(directory));
      const { user, ...where } = asLastTime(flags, directory);
      const done = await loginUser(
        { ...where, user, directory, access: flags.access },
        {
          note,
          password: () => ownPassword(flags, user ?? '', note),
          idToken: (ways, nonce) => fetchIdToken({ ways, nonce, note, browser: flags.browser }),
          confirmPin: canAsk() ? () => askYes('is it the one that an administrator told you?', note) : undefined,
        },
      );
      terminal.note(done);
    });
  program
    .command('logout')
    .description('revoke your login and delete its certificate, keys and access token')
    .option('--identity-dir <directory>', 'directory that contains your credentials (default: ~/.config/xylem)')
    .action(async (_: unknown, self: Command) => {
      terminal.note(await logOutUser(self.optsWithGlobals<LoginFlags>().identityDir ?? configDirectory()));
    });
}

/** What the command line leaves out is as it was at the last login. Throws a CommandError when there was none. */
function asLastTime(flags: LoginFlags, directory: string): Omit<LoginOptions, 'directory'> {
  const last = readClientFile(directory);
  if ((flags.root ?? last.root).length === 0) {
    const line = 'xylem login --root HOST:7200 --user NAME --pin sha256:...';
    throw new CommandError(STATUS.usage, `the first login takes the line that xylem users add has printed: ${line}`);
  }
  const isOidc = flags.oidc ?? (flags.user === undefined && last.oidc);
  const name = flags.user ?? (isOidc ? undefined : last.user);
  if ((name === undefined) !== isOidc) {
    throw new CommandError(STATUS.usage, 'how to log in: either --user NAME or --oidc');
  }
  // The folder's certificates are newer than the pin, which the root cluster may have outlived.
  const lastPin = flags.root === undefined && !hasIdentity(directory) ? last.pin : undefined;
  return {
    root: flags.root ?? last.root,
    domain: flags.domain ?? last.domain ?? DEFAULT_DOMAIN,
    pin: flags.pin ?? lastPin,
    user: name === undefined ? undefined : readUserName(name),
  };
}

async function ownPassword(
  { passwordFile }: LoginFlags,
  user: string,
  note: (text: string) => void,
): Promise<Secret<string>> {
  if (passwordFile !== undefined) return secretFrom(passwordFile);
  if (canAskSecret()) return askSecret(`password of ${user}`, note);
  throw new CommandError(STATUS.usage, 'there is no terminal to ask for the password; add --password-file');
}

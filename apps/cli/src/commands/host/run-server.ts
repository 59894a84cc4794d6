import { existsSync, readFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { isSea } from 'node:sea';
import { isName } from '@xylem/base';
import { parseHostPort } from '@xylem/net';
import { runService } from '@xylem/service';
import { isCredentialProblem, formatCaPin } from '@xylem/api';
import { withRegistry } from '@xylem/client/admin/admin-client';
import type { Registry } from '@xylem/client/admin/admin-client';
import { stateDirectory } from '@xylem/client/profiles/config';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { editConfig, readConfigText, withDirectoryOwnership } from '@xylem/client/host/service-directory';
import { createServerAccounts } from '@xylem/client/host/server-unit';
import {
  hasUnit,
  hasUnitWithTwoAccounts,
  isLowPort,
  logCommand,
  startUnit,
  unitName,
} from '@xylem/client/host/systemd';
import { disableProgress, withProgress } from '@xylem/client/terminal/progress';
import { shellCommand } from '@xylem/client/terminal/quoting';
import type { Note } from '@xylem/client/terminal/terminal';
import { AdminService } from '@xylem/wire/admin';
import { awaitReady } from '../../host/readiness.ts';
import { chooseRunMode } from '../../host/run-mode.ts';
import { finishMove, planMove } from '../../host/server/move.ts';
import type { ServerMove } from '../../host/server/move.ts';
import { RegistryLink } from '../../host/server/registry-link.ts';
import { loadOwnProxy, loadServer, serverAdminFlags } from '../../host/server/settings.ts';
import type { ServerSettings } from '../../host/server/settings.ts';
import { findUnsharedPath } from '../../host/server/shared-files.ts';
import { prepareFiles, serverFiles } from '../../host/server/files.ts';
import type { ServerAddresses, ServerFiles } from '../../host/server/files.ts';
import { createFirstUser } from './first-user.ts';
import { addToken, tokenRequest } from '../admin/tokens.ts';

export interface ServerFlags extends ServerAddresses {
  readonly dir?: string;
  /** The site to print a join token for. The first start always prints one. */
  readonly leaf?: string;
  readonly user?: string;
  readonly passwordFile?: string;
  readonly yes?: boolean;
  readonly force?: boolean;
  /** Suppresses the setup instructions. Set in the systemd unit, because the installing command prints them. */
  readonly quiet?: boolean;
  /** Set in a unit that runs the registry under another account. */
  readonly registrySocket?: string;
}

const FIRST_LEAF = 'site';
const START_DEADLINE_MS = 30_000;
/** Longer than the root proxy's drain timeout. */
const STOP_DEADLINE_MS = 45_000;

/**
 * Runs a single-server root cluster until it is stopped, or installs it as a systemd service. Rejects with a
 * CommandError.
 */
export async function runServer(flags: ServerFlags, isInteractive: boolean, note: Note): Promise<void> {
  if (flags.leaf !== undefined && !isName(flags.leaf)) {
    throw new CommandError(
      STATUS.usage,
      `invalid site name ${JSON.stringify(flags.leaf)}; use letters, digits and hyphens`,
    );
  }
  const directory = resolve(flags.dir ?? join(stateDirectory(), 'server'));
  const files = serverFiles(directory);
  if (flags.registrySocket !== undefined) return serve(files, flags, note);
  const { quiet = false, yes = false } = flags;
  const move = await planMove(files, flags, flags.force);
  const instruct = async (): Promise<void> => note(await setupInstructions(files, flags, move, isInteractive));
  const isNew = await withDirectoryOwnership(directory, () => applyFlags(files, flags));
  const mayInstall = !quiet && (isNew || yes || hasUnit(directory));
  const runner = mayInstall ? await chooseRunMode({ directory, yes, start: true }, note) : 'terminal';
  if (runner === 'unit') {
    await install(files, note);
    return instruct();
  }
  await serve(files, flags, note, quiet ? undefined : instruct);
}

async function serve(
  files: ServerFiles,
  flags: ServerFlags,
  note: Note,
  onStarted?: () => Promise<void>,
): Promise<void> {
  disableProgress();
  const registry = new RegistryLink(files.directory, flags.registrySocket, note);
  const hasOwnAccount = flags.registrySocket !== undefined;
  // The registry makes the root proxy's configuration readable to it.
  if (hasOwnAccount) await registry.start();
  await runService({
    name: 'xylem server',
    load: () => loadOwnProxy(files),
    async start(config) {
      const [, { runOwnProxy }] = await Promise.all([registry.start(), import('../../host/server/own-proxy.ts')]);
      const server = await runOwnProxy({ config, files, registry, hasOwnAccount, note });
      await onStarted?.();
      return server;
    },
    isConfiguration: isCredentialProblem,
    stopDeadlineMs: () => STOP_DEADLINE_MS,
  });
}

/**
 * Writes the flags to the configuration, and resolves with whether the server is new. If the result is invalid, an
 * existing configuration is restored, because the service would otherwise fail at its next start.
 */
async function applyFlags(files: ServerFiles, flags: ServerFlags): Promise<boolean> {
  if (!existsSync(files.registry)) {
    await prepareFiles(files, flags);
    return true;
  }
  const before = [files.registry, files.proxy].map((file) => ({ file, text: readConfigText(file) }));
  try {
    await prepareFiles(files, flags);
    loadServerOrThrow(files);
    return false;
  } catch (error) {
    for (const { file, text } of before) editConfig(file, () => text, false);
    throw error;
  }
}

/**
 * Installs and starts the systemd unit. Root never runs the server from a service's directory, because an attacker who
 * compromised the service could have written to it.
 */
async function install(files: ServerFiles, note: Note): Promise<void> {
  const { proxy } = loadServerOrThrow(files);
  const { directory } = files;
  const args = ['server', '--quiet', '--dir', directory];
  const listeners = [proxy.listen, ...proxy.extraListen, proxy.http.listen ?? proxy.listen];
  const needsLowPort = listeners.some((address) => isLowPort(parseHostPort(address)?.port ?? 0));
  const configFiles = [files.registry, files.proxy];
  const hasTwoAccounts = prepareAccounts(proxy, files, note);
  await startUnit({ args, description: 'Xylem server', directory, hasTwoAccounts, needsLowPort, configFiles });
  const lacking = await withProgress('starting the server', awaitReady(proxy.ops.listen, START_DEADLINE_MS));
  if (lacking !== undefined) {
    const problem = `${unitName(directory)} was started but is not ready (${lacking})`;
    throw new CommandError(STATUS.unavailable, `${problem}; see: ${logCommand(directory)}`);
  }
  note(`${unitName(directory)} is running and will start at boot\n`);
}

/** Returns whether the root proxy can have an account of its own. A server that has one never loses it unasked. */
function prepareAccounts(proxy: ServerSettings['proxy'], files: ServerFiles, note: Note): boolean {
  const path = findUnsharedPath(proxy, files);
  const obstacle =
    path === undefined
      ? createServerAccounts(files.directory)
      : `it uses ${path}; move that into ${files.proxyIdentity}, correct ${files.proxy}, and run xylem server again`;
  if (obstacle === undefined) return true;
  if (!hasUnitWithTwoAccounts(files.directory)) {
    note(`warning: the root proxy shares the registry's account and can read the CA key, because ${obstacle}\n`);
    return false;
  }
  if (path !== undefined) note(`warning: the root proxy has an account of its own, which needs access to ${path}\n`);
  return true;
}

function loadServerOrThrow(files: ServerFiles): ServerSettings {
  const outcome = loadServer(files);
  if (outcome.kind === 'loaded') return outcome.config;
  throw new CommandError(STATUS.usage, outcome.text.trimEnd());
}

/** Returns the setup instructions, with the commands to run on other machines. */
async function setupInstructions(
  files: ServerFiles,
  { leaf, ...flags }: ServerFlags,
  move: ServerMove,
  isInteractive: boolean,
): Promise<string> {
  const settings = loadServerOrThrow(files);
  const root = settings.registry.root ?? '';
  const admin = dirname(files.directory) === stateDirectory() ? '' : ` --admin-dir ${shellCommand([files.admin])}`;
  const { web, http } = settings.proxy;
  const hasOwn = settings.registry.acme === undefined && web.cert === undefined && http.listen === undefined;
  const warning = hasOwn
    ? ' (browsers will warn about its certificate; get a trusted one with xylem server --acme EMAIL --address NAME --port 443)'
    : '';
  return withRegistry(serverAdminFlags(settings.registry, files), async (registry) => {
    const { problems } = await registry.channel.unary(AdminService.getHealth, {}, registry.deadlineMs);
    const rollback = problems.find(({ component }) => component === 'rollback');
    const login = await createFirstUser(registry, { ...flags, isInteractive, directory: files.directory });
    const isFirst = login !== undefined;
    const joins = isFirst || leaf !== undefined ? await joinInstructions(registry, leaf ?? FIRST_LEAF) : [];
    const lines = [
      `the server is reachable at ${root}${isLocal(root) ? ', from this network only; set a public address with --address NAME' : ''}`,
      ...(await finishMove(registry, move, settings, files.directory)),
      ...joins,
      '',
      'on your own machine:',
      ...(login ?? loginInstructions(root, files, admin)).map((line) => `  ${line}`),
      ...(isFirst ? ['  xylem ls', `  xylem ssh NODE.${leaf ?? FIRST_LEAF}`] : []),
      '',
      `in a browser: https://${root}/${warning}`,
      `more machines: xylem tokens add --site NAME${admin}`,
      `more users:    xylem users invite NAME --group team${admin}`,
      ...(rollback === undefined ? [] : ['', `warning: ${rollback.detail}`]),
      '',
    ];
    return lines.join('\n');
  });
}

async function joinInstructions(registry: Registry, leaf: string): Promise<readonly string[]> {
  const { token } = await addToken(registry, tokenRequest({ role: 'agent', leaf, ttl: '1h' }));
  return [
    `to install xylem on other machines, copy this executable: ${ownFile()}`,
    '',
    'on a machine that you want to reach (the token is valid for one hour):',
    `  echo ${token} | xylem join`,
  ];
}

/** Returns the login and password reset instructions for a server that already has users. */
function loginInstructions(root: string, { admin }: ServerFiles, adminFlag: string): readonly string[] {
  const pin = formatCaPin(readFileSync(join(admin, 'ca.pem'), 'utf8'));
  return [
    `xylem login --root ${root} --user NAME --pin ${pin}`,
    `to reset the password, run on this server: xylem users add NAME --replace${adminFlag}`,
  ];
}

function ownFile(): string {
  return isSea() ? process.execPath : 'dist/xylem-linux-*, built by npm run package in a checkout';
}

/** Reports whether an address is private (RFC 1918) or loopback. */
function isLocal(root: string): boolean {
  return /^(?:127\.|10\.|192\.168\.|172\.(?:1[6-9]|2\d|3[01])\.)/.test(root);
}

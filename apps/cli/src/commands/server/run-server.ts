import { chownSync, existsSync, readFileSync, rmSync, statSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { isSea } from 'node:sea';
import { errorMessage, isName } from '@xylem/base';
import { isPrivateAddress, parseHostPort } from '@xylem/net';
import { readIdentityMetadata } from '@xylem/pki';
import { diskProblem } from '@xylem/platform';
import { runService } from '@xylem/service';
import { isCredentialProblem, formatCaPin } from '@xylem/api';
import { withRegistry } from '@xylem/client/admin/admin-client';
import type { Registry } from '@xylem/client/admin/admin-client';
import { stateDirectory } from '@xylem/client/profiles/config';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { editConfig, readConfigText, withDirectoryOwnership } from '@xylem/client/host/service-directory';
import { readLastGood } from '@xylem/client/host/last-good';
import { createServerAccounts } from '@xylem/client/host/server-unit';
import {
  hasUnit,
  hasUnitWithTwoAccounts,
  isLowPort,
  readUnitProperty,
  rememberRunningConfiguration,
  startUnit,
  unitName,
} from '@xylem/client/host/systemd';
import type { Rollback, Unit } from '@xylem/client/host/systemd';
import { disableProgress, withProgress } from '@xylem/client/terminal/progress';
import { shellCommand } from '@xylem/client/terminal/quoting';
import type { Note } from '@xylem/client/terminal/terminal';
import { AdminService } from '@xylem/wire/admin';
import { awaitReady } from '../../shared/host/readiness.ts';
import { chooseRunMode } from '../../shared/host/run-mode.ts';
import { finishMove, planMove } from './move.ts';
import type { ServerMove } from './move.ts';
import { checkFiles, checkListeners, listRequiredListeners } from './preflight.ts';
import { portOf } from '../../shared/admin/address-usage.ts';
import { RegistryLink } from './registry-link.ts';
import { loadOwnProxy, loadServer, serverAdminFlags } from '../../shared/server-files/settings.ts';
import type { ServerSettings } from '../../shared/server-files/settings.ts';
import { findUnsharedPath } from './shared-files.ts';
import { prepareFiles, serverFiles } from '../../shared/server-files/files.ts';
import type { ServerAddresses, ServerFiles } from '../../shared/server-files/files.ts';
import { checkFirstUser, createFirstUser } from './first-user.ts';
import type { FirstUserOptions } from './first-user.ts';
import { addToken, tokenRequest } from '../../shared/admin/add-token.ts';
import { formatDrillInstructions } from './drill.ts';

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
  if (!quiet && hasUnit(directory)) requireWritableDisk(directory);
  const move = await planMove(files, flags, flags.force);
  const isNew = !existsSync(files.admin) && !hasStoreFile(files);
  const password = isNew ? await checkFirstUser(flags) : undefined;
  const instruct = async (): Promise<void> =>
    note(await setupInstructions(files, { ...flags, password }, move, isInteractive));
  await reclaimDirectory(directory);
  await rememberRunningConfiguration(directory, describeRollback(files));
  const earlier = listPorts(files);
  const unit = await applyFlags(files, flags, async (settings) => {
    const mayInstall = !quiet && (isNew || yes || hasUnit(directory));
    const isUnit = mayInstall && (await chooseRunMode({ directory, yes, start: true }, note)) === 'unit';
    const planned = isUnit ? planUnit(settings, files, note) : undefined;
    const required = listRequiredListeners(settings);
    const added = [...required, ...settings.proxy.extraListen].filter((each) => !earlier.includes(portOf(each)));
    const problems = [
      ...(await checkListeners(isUnit ? [...required, ...added] : added, directory)),
      ...(planned ? await checkFiles(settings, files, planned.hasTwoAccounts === true, note) : []),
    ];
    if (problems.length > 0) throw new CommandError(isUnit ? STATUS.unavailable : STATUS.failed, problems.join('\n'));
    return planned;
  });
  if (unit === undefined) return serve(files, flags, note, quiet ? undefined : instruct);
  // Root never runs the server from a service's directory, which a compromised service could have written to.
  await withProgress('starting the server', startUnit(unit));
  note(`${unitName(directory)} is running and will start at boot\n`);
  await instruct();
}

/** The installed service runs on an unwritable disk, but its configuration cannot be saved or rolled back there. */
function requireWritableDisk(directory: string): void {
  const [problem, name] = [diskProblem(directory), unitName(directory)];
  if (problem === undefined) return;
  const remedy = `free space on that disk or repair it, or start the server as it is with: systemctl start ${name}`;
  throw new CommandError(
    STATUS.failed,
    `cannot update ${name}: the disk that holds ${directory} ${problem}; ${remedy}`,
  );
}

function hasStoreFile({ directory }: ServerFiles): boolean {
  return existsSync(join(directory, 'store.db'));
}

function listPorts(files: ServerFiles): readonly number[] {
  const outcome = loadServer(files);
  if (outcome.kind !== 'loaded') return [];
  return [...listRequiredListeners(outcome.config), ...outcome.config.proxy.extraListen].map(portOf);
}

/**
 * Makes the service's user the owner of the directory again. A command that is killed inside `withDirectoryOwnership`
 * leaves the directory owned by root.
 */
async function reclaimDirectory(directory: string): Promise<void> {
  const stats = hasUnitWithTwoAccounts(directory) ? statSync(directory, { throwIfNoEntry: false }) : undefined;
  if (stats?.uid !== 0 || stats.gid === 0 || process.getuid?.() !== 0) return;
  chownSync(directory, Number(await readUnitProperty(directory, 'UID')) || 0, stats.gid);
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
  // Start the registry first, because it grants the root proxy's account read access to root-proxy.yaml.
  if (hasOwnAccount) await registry.startFirst();
  await runService({
    name: 'xylem server',
    load: () => loadOwnProxy(files),
    async start(config) {
      const [, { runOwnProxy }] = await Promise.all([registry.startFirst(), import('./own-proxy.ts')]);
      const server = await runOwnProxy({ config, files, registry, hasOwnAccount, note });
      // The instructions need the local administrator's certificate, which expires on a disk that cannot be written.
      if (onStarted !== undefined)
        await registry.supervise(onStarted).catch((error: unknown) => {
          if ((readIdentityMetadata(files.admin)?.notAfterMs ?? 0) > Date.now()) throw error;
          note(
            `warning: the server is running, but cannot write ${files.admin}; free space on that disk or repair it\n`,
          );
        });
      return server;
    },
    isConfiguration: isCredentialProblem,
    stopDeadlineMs: () => STOP_DEADLINE_MS,
  });
}

/**
 * Writes the flags to the configuration, and resolves with the result of `check`. If the configuration is invalid or
 * `check` rejects, the files are restored, because the server would otherwise fail at its next start.
 */
async function applyFlags<T>(
  files: ServerFiles,
  flags: ServerFlags,
  check: (settings: ServerSettings) => Promise<T>,
): Promise<T> {
  const [{ directory }, paths] = [files, [files.registry, files.proxy]];
  const created = paths.filter((file) => !existsSync(file));
  const before = existsSync(files.registry) ? paths.map((file) => ({ file, text: readConfigText(file) })) : [];
  try {
    await withDirectoryOwnership(directory, () => prepareFiles(files, flags));
    return await check(loadServerOrThrow(files));
  } catch (cause) {
    for (const { file, text } of before) editConfig(file, () => text, false);
    for (const file of created.filter(existsSync)) rmSync(file);
    if (!(cause instanceof CommandError) || !hasUnit(directory) || flags.quiet === true) throw cause;
    const state = `${unitName(directory)} was not restarted; if you edited a file, correct it before the next boot`;
    throw new CommandError(cause.status, `${cause.message}\n${state}`, { cause });
  }
}

function describeRollback(files: ServerFiles): Rollback {
  return {
    files: [files.registry, files.proxy],
    probe: async () => {
      const outcome = loadOwnProxy(files);
      return outcome.kind === 'loaded' ? awaitReady(outcome.config.ops.listen, 0) : outcome.text.trim();
    },
    // Do not roll back `store` if the data has just moved to etcd, because the embedded store would start empty.
    listKeptKeys: () =>
      !hasStoreFile(files) && readLastGood(files.directory)?.files[files.registry]?.includes('embedded') === true
        ? ['store']
        : [],
  };
}

function planUnit({ proxy }: ServerSettings, files: ServerFiles, note: Note): Unit {
  const { directory } = files;
  const args = ['server', '--quiet', '--dir', directory];
  const listeners = [proxy.listen, ...proxy.extraListen, proxy.http.listen ?? [], proxy.http.redirect ?? []].flat();
  const needsLowPort = listeners.some((address) => isLowPort(parseHostPort(address)?.port ?? 0));
  const configFiles = [files.registry, files.proxy];
  const hasTwoAccounts = prepareAccounts(proxy, files, note);
  const rollback = describeRollback(files);
  return { args, description: 'Xylem server', directory, hasTwoAccounts, needsLowPort, configFiles, rollback };
}

/** Returns whether the root proxy runs under a separate account. An existing separate account is always kept. */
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
  { leaf, ...flags }: ServerFlags & Pick<FirstUserOptions, 'password'>,
  move: ServerMove,
  isInteractive: boolean,
): Promise<string> {
  const settings = loadServerOrThrow(files);
  const root = settings.registry.root ?? '';
  if (settings.registry.drill === true) return formatDrillInstructions(files, root);
  const admin = dirname(files.directory) === stateDirectory() ? '' : ` --admin-dir ${shellCommand([files.admin])}`;
  return withRegistry(serverAdminFlags(settings.registry, files), async (registry) => {
    const { problems } = await registry.channel.unary(AdminService.getHealth, {}, registry.deadlineMs);
    const warnings = problems.filter(({ component }) => component === 'rollback' || component === 'copy');
    // A store that was rolled back to before its first user refuses to add one.
    const login = warnings.some(({ component }) => component === 'rollback')
      ? undefined
      : await createFirstUser(registry, { ...flags, isInteractive, directory: files.directory });
    const isFirst = login !== undefined;
    const joins = isFirst || leaf !== undefined ? await joinInstructions(registry, leaf ?? FIRST_LEAF) : [];
    const lines = [
      `the server is reachable at ${root}${isPrivateAddress(root) ? ', from this network only; set a public address with --address NAME' : ''}`,
      ...(await finishMove(registry, move, settings, files.directory)),
      ...joins,
      '',
      'on your own machine:',
      ...(login ?? loginInstructions(root, files, admin)).map((line) => `  ${line}`),
      ...(isFirst ? ['  xylem ls', `  xylem ssh NODE.${leaf ?? FIRST_LEAF}`] : []),
      '',
      ...(await browserInstructions(registry, settings)),
      `more machines: xylem tokens add --site NAME${admin}`,
      `more users:    xylem users invite NAME --group team${admin}`,
      ...warnings.flatMap(({ detail }) => ['', `warning: ${detail}`]),
      '',
    ];
    return lines.join('\n');
  });
}

async function browserInstructions(
  { channel, deadlineMs }: Registry,
  { registry: { root = '', acme, tls }, proxy: { web, http } }: ServerSettings,
): Promise<readonly string[]> {
  const url = `in a browser: https://${root}/`;
  if ((acme ?? tls ?? web.cert ?? http.listen) !== undefined) return [url];
  const { selfSigned } = await channel.unary(AdminService.getAuthority, {}, deadlineMs);
  const [own] = selfSigned;
  return [
    `${url} (browsers will warn about its certificate; get a trusted one with xylem server --acme EMAIL --address NAME --port 443)`,
    ...(own === undefined
      ? []
      : [
          '  accept the warning if the certificate has this SHA-256 fingerprint (see xylem ca status):',
          `  ${own.fingerprint}`,
        ]),
  ];
}

/** Never rejects: a registry that refuses changes, as after a rollback, must still keep its machines connected. */
function joinInstructions(registry: Registry, leaf: string): Promise<readonly string[]> {
  return addToken(registry, tokenRequest({ role: 'agent', leaf, ttl: '1h' })).then(
    ({ token }) => [
      `to install xylem on other machines, copy this executable: ${ownFile()}`,
      '',
      'on a machine that you want to reach, as root (the token is valid for one hour):',
      `  echo ${token} | xylem join`,
    ],
    (error: unknown) => [`warning: no join token was created for the site ${leaf}: ${errorMessage(error)}`],
  );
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

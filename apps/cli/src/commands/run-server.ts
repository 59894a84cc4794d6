import { readFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { isSea } from 'node:sea';
import { isName } from '@xylem/base';
import { parseHostPort } from '@xylem/net';
import { runService } from '@xylem/service';
import { isCredentialProblem } from '@xylem/trust/pki';
import { userPinOf } from '@xylem/trust/tokens';
import { withRegistry } from '../client/admin-client.ts';
import type { Registry } from '../client/admin-client.ts';
import { stateDirectory } from '../client/config.ts';
import { CommandError, STATUS } from '../terminal/exit.ts';
import { awaitReady } from '../host/readiness.ts';
import { asOwner } from '../host/service-directory.ts';
import { chooseRunner } from '../host/run-mode.ts';
import { hasUnit, isLowPort, logCommand, startUnit, unitName } from '../host/systemd.ts';
import { disableProgress, withProgress } from '../terminal/progress.ts';
import { shellCommand } from '../terminal/quoting.ts';
import { loadServer, ownAdmin, startCluster } from '../host/server/cluster.ts';
import type { ServerSettings } from '../host/server/cluster.ts';
import { prepareFiles, serverFiles } from '../host/server/files.ts';
import type { ServerAddresses, ServerFiles } from '../host/server/files.ts';
import { makeFirstUser } from './first-user.ts';
import { addToken, tokenRequest } from './tokens.ts';

export interface ServerFlags extends ServerAddresses {
  readonly dir?: string;
  /** Of the join line; the first start prints one in any case. */
  readonly leaf?: string;
  readonly user?: string;
  readonly passwordFile?: string;
  readonly yes?: boolean;
  /** As systemd starts it: the command that installed it greets. */
  readonly quiet?: boolean;
}

type Note = (text: string) => void;

const FIRST_LEAF = 'site';
const START_DEADLINE_MS = 30_000;
/** Above the root proxy's deadline for open connections. */
const STOP_DEADLINE_MS = 45_000;

/** Runs a whole root cluster, until it is told to stop or systemd has taken over. Rejects with a CommandError. */
export async function runServer(flags: ServerFlags, isSeen: boolean, note: Note): Promise<void> {
  if (flags.leaf !== undefined && !isName(flags.leaf)) {
    throw new CommandError(STATUS.usage, `--leaf ${JSON.stringify(flags.leaf)} is not a name; use a-z 0-9 -`);
  }
  const folder = resolve(flags.dir ?? join(stateDirectory(), 'server'));
  const files = serverFiles(folder);
  const { quiet = false, yes = false } = flags;
  const change = await asOwner(folder, () => prepareFiles(files, flags));
  const mayInstall = !quiet && (change === 'new' || yes || hasUnit(folder));
  const runner = mayInstall ? await chooseRunner({ folder, yes, start: true }, note) : 'terminal';
  if (runner === 'unit') {
    await install(files, change !== 'none', note);
    return note(await greeting(loaded(files), files, flags, isSeen));
  }
  disableProgress();
  await runService({
    name: 'xylem server',
    load: () => loadServer(files),
    async start(settings) {
      const cluster = await startCluster(settings, files, note);
      if (!quiet) note(await greeting(settings, files, flags, isSeen));
      return cluster;
    },
    isConfiguration: isCredentialProblem,
    stopDeadlineMs: () => STOP_DEADLINE_MS,
  });
}

/** Root starts nothing in the folder of a service: a stranger who broke into that may have written there. */
async function install(files: ServerFiles, isChanged: boolean, note: Note): Promise<void> {
  const { proxy } = loaded(files);
  const { folder } = files;
  const args = ['server', '--quiet', '--dir', folder];
  const needsLowPort = isLowPort(parseHostPort(proxy.listen)?.port ?? 0);
  await startUnit({ args, description: 'Xylem server', folder, needsLowPort }, isChanged);
  const lacking = await withProgress('starting the server', awaitReady(proxy.ops.listen, START_DEADLINE_MS));
  if (lacking !== undefined) {
    const problem = `${unitName(folder)} was started and is not ready (${lacking})`;
    throw new CommandError(STATUS.unavailable, `${problem}; see: ${logCommand(folder)}`);
  }
  note(`${unitName(folder)} runs, and starts with this machine\n`);
}

function loaded(files: ServerFiles): ServerSettings {
  const outcome = loadServer(files);
  if (outcome.kind === 'loaded') return outcome.config;
  throw new CommandError(STATUS.usage, outcome.text.trimEnd());
}

/** What to type on the other machines. */
async function greeting(
  settings: ServerSettings,
  files: ServerFiles,
  { leaf, ...flags }: ServerFlags,
  isSeen: boolean,
): Promise<string> {
  const root = settings.registry.root ?? '';
  const admin = dirname(files.folder) === stateDirectory() ? '' : ` --admin-dir ${shellCommand([files.admin])}`;
  const hasOwn = settings.registry.acme === undefined && settings.proxy.web.cert === undefined;
  const warning = hasOwn
    ? " (its certificate is the server's own, which browsers warn of; xylem server --acme MAIL gets another)"
    : '';
  return withRegistry(ownAdmin(settings, files), async (registry) => {
    const login = await makeFirstUser(registry, { ...flags, isSeen, folder: files.folder });
    const isFirst = login !== undefined;
    const joins = isFirst || leaf !== undefined ? await invitation(registry, leaf ?? FIRST_LEAF) : [];
    const lines = [
      `the server is reached at ${root}${isLocal(root) ? ', from this network; --address NAME names it for others' : ''}`,
      ...joins,
      '',
      'on your own machine:',
      ...(login ?? againLogin(root, files, admin)).map((line) => `  ${line}`),
      ...(isFirst ? ['  xylem ls', `  xylem ssh NODE.${leaf ?? FIRST_LEAF}`] : []),
      '',
      `in a browser: https://${root}/${warning}`,
      `more machines: xylem tokens add --leaf NAME${admin}`,
      `more users:    xylem users add NAME --group team${admin}`,
      '',
    ];
    return lines.join('\n');
  });
}

async function invitation(registry: Registry, leaf: string): Promise<readonly string[]> {
  const { token } = await addToken(registry, tokenRequest({ role: 'agent', leaf, ttl: '1h' }));
  return [
    `the other machines need xylem, too; it is one file, so copying it is enough: ${ownFile()}`,
    '',
    'on a machine that users are to reach, within an hour:',
    `  echo ${token} | xylem join`,
  ];
}

/** How a user logs in after the first lines, or the password, were lost. */
function againLogin(root: string, { admin }: ServerFiles, adminFlag: string): readonly string[] {
  const pin = userPinOf(readFileSync(join(admin, 'ca.pem'), 'utf8'));
  return [
    `xylem login --root ${root} --user NAME --pin ${pin}`,
    `a new password, here: xylem users add NAME --replace${adminFlag}`,
  ];
}

function ownFile(): string {
  return isSea() ? process.execPath : 'dist/xylem-linux-*, which npm run package makes in a checkout';
}

/** Addresses that only the local network reaches (RFC 1918), or only this machine. */
function isLocal(root: string): boolean {
  return /^(?:127\.|10\.|192\.168\.|172\.(?:1[6-9]|2\d|3[01])\.)/.test(root);
}

import { resolve } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { parseDuration } from '@xylem/base';
import { Autostart } from '@xylem/platform/desktop';
import { Option } from 'commander';
import type { Command } from 'commander';
import { MAX_WAIT_MS } from '@xylem/client/background/control';
import { loadClientConfig } from '@xylem/client/profiles/config';
import { listProfiles } from '@xylem/client/profiles/profiles';
import { preferLinkInPath } from '@xylem/client/host/boot-services';
import { variable } from '@xylem/client/terminal/config';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { JSON_OPTION, formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { append } from '@xylem/client/options/common';
import { selfCommand } from '@xylem/client/host/self-command';
import type { BackgroundOptions } from './background-client.ts';
import { queryBackground, startBackground, stopBackground } from '../../shared/background/lifecycle.ts';
import type { WorkloadLoginFlags } from '../../shared/login/workload-login.ts';
import { loadFeatures } from '../../features.ts';
import { describeBackground } from '../../shared/output/background-status.ts';
import { requireProfile } from '../../shared/background/saving.ts';

interface UpFlags extends JsonFlag, WorkloadLoginFlags {
  readonly foreground?: boolean;
  readonly onDemand?: boolean;
  readonly autostart?: boolean;
  readonly wait?: string;
  readonly allowOrigin?: readonly string[];
}

const DEFAULT_WAIT_MS = 120_000;

const EXAMPLES = `
Examples:
  xylem up --autostart                        start now, and with every desktop session
  sudo xylem names install                    set up DNS names once, for psql -h db.berlin.xylem.internal
  xylem forward --save 15432:db.berlin:5432   keep a port forwarded, without sudo
  xylem status                                show what is running, and whether you need to log in again`;

export function addUpCommand(program: Command, terminal: Terminal): void {
  program
    .command('up')
    .description(
      'start the background client, which provides DNS names for nodes, saved forwards and the SOCKS and HTTP proxy for all profiles',
    )
    .option('--autostart', 'also start with every desktop session')
    .option('--no-autostart', 'stop starting automatically with the desktop session')
    .addOption(
      new Option('--foreground', 'run in the foreground, for use with a service manager or in a container').conflicts(
        'json',
      ),
    )
    .addOption(new Option('--on-demand').hideHelp())
    .option(
      '--wait <duration>',
      'how long a new connection waits for you to log in or verify a second factor; at most 10m (default: 2m)',
    )
    .option('--allow-origin <origin>', 'allow web pages from this origin to reach nodes by name (repeatable)', append)
    .option('--id-token-file <file>', "renew a service account's login with the ID token in this file")
    .option('--service-account <name>', 'service account to log in as, if the ID token matches several')
    .addOption(
      new Option('--api-key-file <file>', "renew a service account's login with the API key in this file").conflicts([
        'idTokenFile',
        'serviceAccount',
      ]),
    )
    .option('--profile <name>', "profile of the service account's login (default: the current one)")
    .option(...JSON_OPTION)
    .addHelpText('after', EXAMPLES)
    .action((flags: UpFlags, self: Command) => up(flags, self, terminal));
}

async function up(flags: UpFlags, self: Command, terminal: Terminal): Promise<void> {
  if (flags.onDemand === true)
    return runInForeground({ mode: 'on-demand', waitMs: 0, origins: [], args: [], workload: undefined }, terminal);
  const options = await readOptions(flags, self);
  const before = await queryBackground();
  const isRunning = before.state === 'running';
  const args = isRunning && options.args.length === 0 ? before.options : options.args;
  if (isRunning && (flags.foreground === true || !isDeepStrictEqual(args, before.options))) {
    const problem = `a background client is already running${flags.foreground === true ? '' : ' with other options'}`;
    throw new CommandError(STATUS.failed, `${problem} (process ${before.pid}); first run: xylem down`);
  }
  const command = [...selfCommand().map(preferLinkInPath), 'up', ...args];
  const autostart = new Autostart();
  if (flags.autostart === false) autostart.disable();
  // Omit --foreground on Windows, where it would keep a console window open.
  if (flags.autostart === true) autostart.enable(process.platform === 'win32' ? command : [...command, '--foreground']);
  if (before.state === 'unresponsive') await stopBackground();
  if (flags.foreground === true) return runInForeground(options, terminal);
  if (!isRunning) await startBackground([...command, '--foreground']);
  const [background, isEnabled] = [await queryBackground(), autostart.isEnabled()];
  if (flags.json === true) return terminal.out(formatJsonOutput({ ...background, autostart: isEnabled }));
  const start = isEnabled
    ? `on (${autostart.location})`
    : 'off; to start with the desktop session, run: xylem up --autostart';
  terminal.out(`${await describeBackground(background)}autostart: ${start}\n`);
}

async function runInForeground(options: BackgroundOptions, terminal: Terminal): Promise<never> {
  const { BackgroundClient } = await import('./background-client.ts');
  const features = await loadFeatures('background');
  // Ignore write errors: standard error is a pipe to the command that started this process, which soon exits.
  process.stderr.on('error', () => undefined);
  await new BackgroundClient(options, features, (text) => terminal.note(text)).run();
  process.exit();
}

async function readOptions(flags: UpFlags, self: Command): Promise<BackgroundOptions> {
  const { wait, allowOrigin = [], apiKeyFile, idTokenFile, serviceAccount } = flags;
  const waitMs = wait === undefined ? DEFAULT_WAIT_MS : parseDuration(wait);
  if (waitMs === undefined || waitMs > MAX_WAIT_MS)
    throw new CommandError(
      STATUS.usage,
      `invalid --wait ${JSON.stringify(wait)}; use 0 or a duration up to 10m, such as 30s`,
    );
  if (listProfiles().length === 0) {
    if (process.getuid?.() === 0 && variable('SUDO_USER') !== undefined)
      throw new CommandError(STATUS.usage, 'root is not logged in; to use your own login, run xylem up without sudo');
    loadClientConfig({});
    requireProfile(self);
  }
  if (self.getOptionValue('profile') !== undefined) requireProfile(self);
  const origins = allowOrigin.map(readOrigin);
  const args = [...(wait === undefined ? [] : [`--wait=${wait}`]), ...origins.map((each) => `--allow-origin=${each}`)];
  const file = apiKeyFile ?? idTokenFile;
  if (file === undefined && serviceAccount === undefined)
    return { mode: 'up', waitMs, origins, args, workload: undefined };
  if (file === undefined || file === '-')
    throw new CommandError(
      STATUS.usage,
      'the credential is read for every renewal; name its file with --api-key-file or --id-token-file',
    );
  const { obtainWorkloadProof } = await import('../../shared/login/workload-login.ts');
  const workload = { profile: requireProfile(self).name, readProof: () => obtainWorkloadProof(flags, '') };
  await workload.readProof();
  args.push(
    `--profile=${workload.profile}`,
    `--${apiKeyFile === undefined ? 'id-token' : 'api-key'}-file=${resolve(file)}`,
  );
  if (serviceAccount !== undefined) args.push(`--service-account=${serviceAccount}`);
  return { mode: 'up', waitMs, origins, args, workload };
}

function readOrigin(text: string): string {
  const { protocol = '', host = '' } = URL.parse(text) ?? {};
  if (host !== '') return `${protocol}//${host}`;
  throw new CommandError(
    STATUS.usage,
    `invalid --allow-origin ${JSON.stringify(text)}; write it as https://app.example`,
  );
}

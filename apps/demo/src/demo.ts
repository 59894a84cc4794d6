import { mkdtempSync, rmSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative, resolve } from 'node:path';
import { EXIT, OperatingError } from '@xylem/service';
import { makePrivateDirectory } from '@xylem/pki';
import { findHostTools, Deployment, DOMAIN, StatusPoller, USER, REPOSITORY } from '@xylem/harness';
import type { HostTools } from '@xylem/harness';
import { unpackMissingTools } from '@xylem/testkit/unpacked-tools';
import { runCheck } from './check/run.ts';
import type { DemoConfig } from './config.ts';
import { LiveDemo } from './live.ts';
import { Story } from './story.ts';

const print = (line: string): void => void process.stdout.write(`${line}\n`);

/** Starts a deployment, runs the live demo or the check, and stops it. Resolves with the exit status. */
export async function runDemo(config: DemoConfig): Promise<number> {
  const temporary = config.check && config.dir === undefined;
  const directory = temporary
    ? mkdtempSync(join(tmpdir(), 'xylem-check-'))
    : resolve(config.dir ?? join(REPOSITORY, '.xylem', 'demo'));
  const unlock = lockDirectory(directory);
  let onReady: (name: string) => void = () => {};
  await unpackMissingTools(['ssh', 'sshd', ...(config.etcd ? (['etcd', 'etcdctl'] as const) : [])], print);
  const tools = findHostTools();
  const deployment = await Deployment.prepare({
    directory,
    preferDefaults: !config.check,
    tools,
    usesEtcd: config.etcd,
    otlpEndpoint: config.otlp,
    onReady: (name) => onReady(name),
  });
  const story = new Story();
  deployment.onLine = (line) => story.record(line);
  const stopped = trapSignals(deployment);
  let keep = true;
  try {
    if (config.check) {
      print('Checking a complete deployment on this machine');
      const passed = await Promise.race([runCheck(deployment, tools, story, print), stopped]);
      if (passed === 'interrupted') print('Interrupted; shutting down');
      keep = passed === false || !temporary;
      if (keep) print(`  Logs are in ${directory}`);
      return passed === true ? EXIT.ok : EXIT.operating;
    }
    print('Starting a root cluster behind a load balancer, and two firewalled sites: berlin and tokyo.');
    print(`State and logs: ${relative(process.cwd(), directory)}`);
    process.stdout.write('Ready:');
    onReady = (name) => process.stdout.write(` ${name}`);
    const started = deployment.start().finally(() => {
      onReady = () => {};
      print('\n');
    });
    await Promise.race([started.then(() => runInteractive(deployment, tools, story, directory)), stopped]);
    deployment.onLine = undefined;
    print('Shutting down. Open terminals can delay this by up to 15 s; press Ctrl-C again to stop immediately.');
    return EXIT.ok;
  } finally {
    await deployment.stop();
    unlock();
    if (!keep) rmSync(directory, { recursive: true, force: true });
  }
}

async function runInteractive(
  deployment: Deployment,
  tools: HostTools,
  story: Story,
  directory: string,
): Promise<void> {
  const link = await deployment.createSignInLink();
  const signIn = [
    ...(link === undefined
      ? []
      : ['Open the web UI, where Mesh shows the same changes, with this single-use sign-in link:', `  ${link}`]),
    `To sign in again, use the user name "${USER}" and the password in ${relative(process.cwd(), deployment.passwordFile)}`,
  ];
  const poller = new StatusPoller(deployment.user, deployment.balancerAddress, DOMAIN);
  await new LiveDemo({ deployment, poller, tools, story }, print).run(directory, signIn);
}

/** A signal sent to the process group arrives twice: once directly and once forwarded by the launcher. */
const REPEAT_MS = 200;

/** Resolves on the first signal. A second signal exits this process, which stops all of its children. */
function trapSignals(deployment: Deployment): Promise<'interrupted'> {
  const { promise, resolve: stop } = Promise.withResolvers<'interrupted'>();
  let firstAt: number | undefined;
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
    process.on(signal, () => {
      firstAt ??= performance.now();
      if (performance.now() - firstAt > REPEAT_MS) {
        for (const service of deployment.services()) service.kill('SIGKILL');
        process.exit(EXIT.operating);
      }
      stop('interrupted');
    });
  }
  return promise;
}

/**
 * Locks the directory so that a second demo cannot overwrite the certificates of the first. A stale lock is taken
 * over. Returns a function that releases the lock.
 */
export function lockDirectory(directory: string): () => void {
  makePrivateDirectory(directory);
  const path = join(directory, 'demo.pid');
  const owner = readOwner(path);
  if (owner !== undefined && isAlive(owner)) {
    throw new OperatingError(
      `${directory} is in use by another demo (process ${owner}); stop it, or choose another directory with --dir`,
    );
  }
  writeFileSync(path, `${process.pid}\n`, { mode: 0o600 });
  return () => rmSync(path, { force: true });
}

function readOwner(path: string): number | undefined {
  try {
    const pid = Number.parseInt(readFileSync(path, 'utf8'), 10);
    return Number.isSafeInteger(pid) && pid > 0 && pid !== process.pid ? pid : undefined;
  } catch {
    return undefined;
  }
}

function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    return error instanceof Error && 'code' in error && error.code === 'EPERM';
  }
}

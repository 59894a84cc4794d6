/** A download and a shell that go on while root proxies fail. Both use the CLI, whose connections resume. */
import { spawn } from 'node:child_process';
import type { ChildProcessByStdio } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { request } from 'node:http';
import { createInterface } from 'node:readline';
import { Duplex } from 'node:stream';
import type { Readable, Writable } from 'node:stream';
import { setTimeout as delay } from 'node:timers/promises';
import { HTTP_PORT, childEnvironment, expectedDigest } from '@xylem/harness';
import type { Deployment, HostTools } from '@xylem/harness';
import { formatApproximateDuration } from '@xylem/status';
import { LONG_WAIT_MS } from '@xylem/testkit/deadlines';

type Child = ChildProcessByStdio<Writable, Readable, null>;

/** A started activity, and its summary once it has finished. */
interface Activity {
  readonly summary: Promise<string>;
}

const DOWNLOAD_MIB = 64;
/** The pause after each piece of at most 64 KiB, so that the download outlasts the scenario. */
const READ_PAUSE_MS = 100;
const COMMAND_PAUSE_MS = 100;

/** Runs `scenario` during both activities, and resolves with their summaries. Rejects if one of them is cut. */
export async function runDuringTraffic(
  deployment: Deployment,
  { ssh }: HostTools,
  scenario: () => Promise<void>,
): Promise<readonly string[]> {
  const [over, children] = [new AbortController(), [] as Child[]];
  const start = (program: string, ...args: readonly string[]): Child => {
    const options = { env: childEnvironment(), timeout: LONG_WAIT_MS };
    const child = spawn(program, args, { ...options, stdio: ['pipe', 'pipe', 'ignore'] });
    // A child that has failed shows as the end of its output.
    for (const emitter of [child, child.stdin]) emitter.on('error', () => undefined);
    children.push(child);
    return child;
  };
  const { xylem, sshConfig } = deployment;
  try {
    const activities = await Promise.all([
      startDownload(start(xylem, 'connect', `web.berlin:${HTTP_PORT}`), over.signal),
      ...(ssh && sshConfig ? [startShell(start(ssh, '-F', sshConfig, 'web.berlin', 'sh'), over.signal)] : []),
    ]);
    await scenario();
    over.abort();
    const summaries = await Promise.all(activities.map(({ summary }) => summary));
    for (const { stdin } of children) stdin.end();
    await Promise.all(children.flatMap((child) => (child.exitCode === null ? once(child, 'exit') : [])));
    return summaries;
  } finally {
    over.abort();
    for (const child of children) child.kill();
  }
}

async function startDownload({ stdin, stdout }: Child, over: AbortSignal): Promise<Activity> {
  const bytes = DOWNLOAD_MIB * 1_048_576;
  // @types/node omits this documented form of the argument.
  const createConnection = (): Duplex => Duplex.from({ readable: stdout, writable: stdin } as never);
  const call = request({ createConnection, path: `/bytes/${bytes}` }).end();
  const [response] = (await once(call, 'response')) as [AsyncIterable<Buffer>];
  call.on('error', () => undefined);
  return inBackground('the download', async () => {
    const hash = createHash('sha256');
    for await (const chunk of response) {
      hash.update(chunk);
      if (!over.aborted) await delay(READ_PAUSE_MS);
    }
    if (hash.digest('hex') !== expectedDigest(bytes)) throw new Error('its SHA-256 is wrong');
    return `the ${DOWNLOAD_MIB} MiB download arrived whole`;
  });
}

async function startShell({ stdin, stdout }: Child, over: AbortSignal): Promise<Activity> {
  const answers = createInterface({ input: stdout })[Symbol.asyncIterator]();
  /** The shell does the counting, so a new shell could not pass for the old one. */
  const ask = async (expected: number): Promise<number> => {
    const askedAt = performance.now();
    stdin.write('echo $((count += 1))\n');
    if ((await answers.next()).value !== String(expected)) throw new Error(`command ${expected} got no answer`);
    return performance.now() - askedAt;
  };
  await ask(1);
  return inBackground('the shell', async () => {
    let [count, slowestMs] = [1, 0];
    do {
      await delay(COMMAND_PAUSE_MS);
      slowestMs = Math.max(slowestMs, await ask((count += 1)));
    } while (!over.aborted);
    return `one shell answered all ${count} commands, the slowest in ${formatApproximateDuration(slowestMs)}`;
  });
}

function inBackground(name: string, run: () => Promise<string>): Activity {
  const summary = run().catch((cause: Error) =>
    Promise.reject(new Error(`${name} failed: ${cause.message}`, { cause })),
  );
  // The failure is reported when the scenario is over.
  summary.catch(() => undefined);
  return { summary };
}

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { setTimeout as delay } from 'node:timers/promises';
import { GrpcChannel } from '@xylem/grpc';
import { childEnvironment, DOMAIN } from '@xylem/harness';
import { memoryTlsSource, readIdentityDirectory } from '@xylem/pki';
import { createRecordingId, Recorder } from '@xylem/recordings';
import { freeAddress } from '@xylem/testkit';
import type { PostgresServer } from '@xylem/testkit';
import { TunnelService } from '@xylem/wire';
import { admin, AdminService } from '@xylem/wire/admin';
import type { PowerCutSite } from './power-cut-site.ts';

const CALL_MS = 30_000;
const PAUSE_MS = 40;

/** Keeps the services writing, and notes each marker that they have acknowledged. */
export class PowerCutLoad {
  /** The agent names of join tokens. Each is a write to the store, and an audit event. */
  readonly tokens: string[] = [];
  /** The output in the stored segments of `recordingId`. */
  readonly output: string[] = [];
  readonly recordingId = createRecordingId(Date.now());
  /** SSH commands and database statements that have run. */
  readonly commands: string[] = [];
  readonly statements: string[] = [];
  /** What failed while the power was on. */
  readonly failures: unknown[] = [];
  readonly #site: PowerCutSite;
  readonly #stopped = new AbortController();

  constructor(site: PowerCutSite, postgres: PostgresServer | undefined) {
    this.#site = site;
    const workers = [this.#addTokens(), this.#storeSegments(), this.#runCommands()];
    if (postgres !== undefined) workers.push(this.#runStatements(postgres));
    for (const worker of workers)
      worker.catch((error: unknown) => this.#stopped.signal.aborted || this.failures.push(error));
  }

  stop(): void {
    this.#stopped.abort();
  }

  async #repeat(acknowledged: string[], step: (marker: string) => Promise<unknown>, pauseMs = PAUSE_MS): Promise<void> {
    for (;;) {
      const marker = `marker-${acknowledged.length}-end`;
      await step(marker);
      acknowledged.push(marker);
      await delay(pauseMs, undefined, { signal: this.#stopped.signal });
    }
  }

  async #addTokens(): Promise<void> {
    const { adminDir, registryAddress: address } = this.#site.deployment;
    const tls = memoryTlsSource(readIdentityDirectory(adminDir).material);
    const channel = new GrpcChannel({ address, tls, serverName: `registry.${DOMAIN}` });
    const terms = { role: admin.Role.ROLE_AGENT, leaf: 'rome', ttlSeconds: 3_600 };
    const add = (name: string): Promise<unknown> => channel.unary(AdminService.addToken, { ...terms, name }, CALL_MS);
    await this.#repeat(this.tokens, add).finally(() => channel.close());
  }

  /** Records as the agent does, because only the sender sees which segments are acknowledged. */
  async #storeSegments(): Promise<void> {
    const { deployment, root } = this.#site;
    const { material } = readIdentityDirectory(deployment.agentDirectory('berlin', 'a1'));
    const recorder = new Recorder({
      header: { id: this.recordingId, user: 'tester', login: 'app', address: 'app.berlin:22', startedAtMs: Date.now() },
      own: () => material,
      recipients: () => [],
      onLost: () => undefined,
      // A segment that was sent again after the restart would hide its loss.
      limits: { giveUpMs: -1 },
      store: async ({ header, segments, ...batch }) => {
        const request = { ...batch, ...header, startedAtMs: BigInt(header.startedAtMs), segments: [...segments] };
        // A root proxy soon closes an agent's connection that has no tunnel.
        const channel = new GrpcChannel({ address: root, serverName: DOMAIN, tls: memoryTlsSource(material) });
        await channel.unary(TunnelService.storeRecording, request, CALL_MS).finally(() => channel.close());
      },
    });
    const store = async (marker: string): Promise<void> => {
      recorder.output(Buffer.from(`${marker}\r\n`));
      assert.ifError(await recorder.drained());
    };
    await this.#repeat(this.output, store, 4 * PAUSE_MS);
  }

  #runCommands(): Promise<void> {
    const run = async (marker: string): Promise<void> => {
      const { nextLine } = this.#spawnXylem('ssh', 'web.berlin', `echo ${marker}`);
      assert.equal(await nextLine(), marker);
    };
    return this.#repeat(this.commands, run, 2_000);
  }

  async #runStatements(postgres: PostgresServer): Promise<void> {
    const [, port] = (await freeAddress()).split(':');
    await this.#spawnXylem('forward', `${port}:shop.berlin:5432`, '--json').nextLine();
    const target = `host=127.0.0.1 port=${port} user=tester dbname=shop sslmode=disable`;
    const { write, nextLine } = this.#spawn([postgres.program('psql'), '-XAt', target]);
    await this.#repeat(this.statements, async (marker) => {
      write(`select '${marker}';\n`);
      assert.equal(await nextLine(), marker);
    });
  }

  #spawnXylem(...args: readonly string[]): Dialogue {
    return this.#spawn([...this.#site.deployment.program, ...this.#site.userFlags, ...args]);
  }

  /** Starts a program that ends with the load, together with its children. */
  #spawn([program = '', ...args]: readonly string[]): Dialogue {
    const { signal } = this.#stopped;
    const env = { ...childEnvironment(), HOME: this.#site.deployment.directory };
    const child = spawn(program, args, { env, detached: true });
    const kill = (): boolean => child.pid !== undefined && process.kill(-child.pid, 'SIGKILL');
    signal.addEventListener('abort', kill);
    child.once('exit', () => signal.removeEventListener('abort', kill));
    let errors = '';
    child.stderr.on('data', (more) => (errors += String(more)));
    child.stdin.on('error', () => undefined);
    const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
    return {
      write: (text) => void child.stdin.write(text),
      nextLine: async () => {
        const line = await lines.next();
        return line.done === true ? assert.fail(`${args.join(' ')} ended: ${errors}`) : line.value;
      },
    };
  }
}

interface Dialogue {
  readonly write: (text: string) => void;
  readonly nextLine: () => Promise<string>;
}

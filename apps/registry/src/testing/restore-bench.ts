/** Two registries with audit files, whose store a test backs up, changes and restores. */
import { cpSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import type { MethodDefinition } from '@grpc/grpc-js';
import { startEtcd } from '@xylem/testkit';
import { chainLine, findAuditLogs } from '@xylem/audit';
import { createCsr, generatePrivateKey } from '@xylem/pki';
import { LOGIN_PATH } from '@xylem/api';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { AdminService, admin } from '@xylem/wire/admin';
import { decodeBackup } from '../backup/archive.ts';
import type { Backup } from '../backup/archive.ts';
import { prepareBackup } from '../backup/replay/replay.ts';
import type { RestoreReport } from '../backup/replay/replay.ts';
import { restoreBackup } from '../backup/restore.ts';
import { readRolledBackStore, withRollback } from '../backup/rollback.ts';
import { CHECKPOINT_FILE, readCheckpointFile } from '../store/checkpoints.ts';
import type { Checkpoint } from '../store/checkpoints.ts';
import { adminChannel } from './enrolment.ts';
import { post, sendRaw } from './raw-enrolment.ts';
import { createTempDir, createTestSettings, startRegistryWithCa } from './world.ts';
import type { StoreKind, StoreSettings, TestRegistry } from './world.ts';

export const PASSWORD = 'correct horse';

type Response = Readonly<Record<string, unknown>>;

export interface BenchRegistry {
  readonly registry: TestRegistry;
  call<Request, Result>(method: MethodDefinition<Request, Result>, request: Request): Promise<Result>;
  /** Posts to the enrolment listener, and returns the body with the HTTP status. */
  send(path: string, body: object): Promise<Response>;
  /** Returns the response, and the login's private key as `key`. */
  logIn(user: string): Promise<Response>;
  putUser(name: string, change?: Partial<admin.PutUserRequest>): Promise<unknown>;
  takeBackup(): Promise<Backup>;
}

export interface RestoreBench {
  readonly r1: BenchRegistry;
  readonly r2: BenchRegistry;
  /** The directory with `r1.audit` and `r2.audit`. */
  readonly logs: string;
  /** Stops both registries, which flushes their logs. */
  stop(): Promise<void>;
  /** Restores into an empty store of the same kind, and starts a registry on it. */
  restore(backup: Backup, logs: readonly string[]): Promise<BenchRegistry & { readonly report: RestoreReport }>;
}

export async function openRestoreBench(t: TestContext, kind: StoreKind, keys: object = {}): Promise<RestoreBench> {
  const [store, logs] = [await kind.open(t), join(await createTempDir(t), 'logs')];
  mkdirSync(logs);
  const r1 = await startBenchRegistry(t, 'r1', store, logs, keys);
  const r2 = await startBenchRegistry(t, 'r2', store, logs, keys);
  // A restore cannot tell an empty log from a truncated one.
  await r2.logIn('nobody');
  return {
    r1,
    r2,
    logs,
    stop: async () => {
      await Promise.all([r1.registry.kill(), r2.registry.kill()]);
    },
    async restore(backup, paths) {
      const prepared = await prepareBackup(backup, await findAuditLogs(paths));
      const empty = await createEmptyStore(t, kind);
      const target = createTestSettings('r3', empty);
      await restoreBackup(prepared, { target, force: false, file: 'backup', actor: 'tester' });
      return { ...(await startBenchRegistry(t, 'r3', empty, await createTempDir(t))), report: prepared.report };
    },
  };
}

/**
 * One registry with the embedded store, which serves a rolled-back store because it finds neither its checkpoint nor
 * its log. Each method stops the registry, and returns the restarted one.
 */
export async function openRollbackBench(t: TestContext) {
  const [dataDir, logs] = [await createTempDir(t), await createTempDir(t)];
  const [live, snapshot] = [await createTempDir(t), await createTempDir(t)];
  const rolledBack = { kind: 'embedded', dataDir: snapshot } as const;
  let current = await startBenchRegistry(t, 'r1', { kind: 'embedded', dataDir: live }, logs, {}, dataDir);
  const restart = async (directory: string, whileStopped: () => unknown): Promise<BenchRegistry> => {
    await current.registry.kill();
    await whileStopped();
    return (current = await startBenchRegistry(t, 'r1', { kind: 'embedded', dataDir: directory }, logs, {}, dataDir));
  };
  let [snapshotAtMs, rolledBackAtMs] = [0, 0];
  let checkpoint: Checkpoint | undefined;
  return {
    first: current,
    takeSnapshot: () =>
      restart(live, () => {
        cpSync(live, snapshot, { recursive: true });
        snapshotAtMs = Date.now();
      }),
    rollBack: () =>
      restart(snapshot, () => {
        [checkpoint, rolledBackAtMs] = [readCheckpointFile(dataDir), Date.now()];
        rmSync(join(dataDir, CHECKPOINT_FILE));
        renameSync(join(logs, 'r1.audit'), join(logs, 'earlier.audit'));
      }),
    /** @param isDetected Adds the record of release 0.8, which detected a rollback and served the store anyway. */
    async accept(isDetected: boolean): Promise<BenchRegistry & { readonly report: RestoreReport }> {
      await current.registry.kill();
      const target = { ...createTestSettings('r1', rolledBack), dataDir };
      const read = await readRolledBackStore(target, { force: false, snapshotAtMs });
      const record = { sinceMs: snapshotAtMs, lost: checkpoint, isFromRootProxy: false, repeatsRevisions: false };
      const backup = isDetected ? withRollback(read, { ...record, detectedAtMs: rolledBackAtMs }) : read;
      const prepared = await prepareBackup(backup, await findAuditLogs([logs]));
      const restore = () => restoreBackup(prepared, { target, force: true, file: 'store', actor: 'tester' });
      return { ...(await restart(snapshot, restore)), report: prepared.report };
    },
  };
}

/** Writes a copy of a log whose events have no `change`, as the earliest logs do. */
export function downgradeAuditLog(from: string, to: string): void {
  let [head, text] = [{ sequence: 0, chain: '0'.repeat(64) }, ''];
  for (const line of readFileSync(from, 'utf8').trimEnd().split('\n')) {
    const { change: _a, changeParts: _b, sequence: _c, chain: _d, ...event } = JSON.parse(line) as Response;
    if (event['kind'] === 'user.signed-on' || event['kind'] === 'log.continued') continue;
    const json = JSON.stringify(event).replaceAll(
      /[^ -~]/g,
      (each) => `\\u${each.charCodeAt(0).toString(16).padStart(4, '0')}`,
    );
    const chained = chainLine(head, json);
    [head, text] = [chained.head, `${text}${chained.text}\n`];
  }
  writeFileSync(to, text);
}

export async function createEmptyStore(t: TestContext, { name }: Pick<StoreKind, 'name'>): Promise<StoreSettings> {
  if (name !== 'etcd') return { kind: 'embedded', dataDir: await createTempDir(t) };
  const etcd = await startEtcd();
  t.after(() => etcd.dispose());
  return { kind: 'etcd', endpoints: [etcd.endpoint], anyEtcdClientBecomesAdministrator: true };
}

export async function startBenchRegistry(
  t: TestContext,
  id: string,
  store: Parameters<typeof startRegistryWithCa>[2],
  logs: string,
  keys: object = {},
  givenDataDir?: string,
): Promise<BenchRegistry> {
  const dataDir = givenDataDir ?? (await createTempDir(t));
  const settings = {
    dataDir,
    audit: { file: join(logs, `${id}.audit`), required: false },
    root: 'root.example.com:443',
    ...keys,
  };
  const registry = await startRegistryWithCa(t, id, store, settings, { passwordCost: { N: 1_024, r: 8, p: 1 } });
  await registry.ready();
  const channel = adminChannel(t, registry, dataDir);
  const send: BenchRegistry['send'] = async (path, body) => {
    const response = await sendRaw(registry, post(path, JSON.stringify(body)));
    return { status: response.status, ...(JSON.parse(response.body) as Response) };
  };
  return {
    registry,
    send,
    call: (method, request) => channel.unary(method, request, WAIT_MS),
    async logIn(user) {
      const key = generatePrivateKey();
      const login = await send(LOGIN_PATH, { user, password: PASSWORD, request: createCsr(key).request });
      return { ...login, key: key.reveal() };
    },
    putUser(name, change = { password: PASSWORD }) {
      const request = { name, replace: true, keepGroups: change.groups === undefined, ...change };
      return channel.unary(AdminService.putUser, admin.PutUserRequest.fromPartial(request), WAIT_MS);
    },
    async takeBackup() {
      await channel.connect();
      const chunks: Uint8Array[] = [];
      for await (const { chunk } of channel.stream(AdminService.backup)) chunks.push(chunk);
      return decodeBackup(Buffer.concat(chunks), 'backup');
    },
  };
}

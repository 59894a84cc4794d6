import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import type { AuditEntry } from '@xylem/audit';
import type { RecordStore } from '@xylem/store';
import type { TxnOperation } from '@xylem/store/types';
import { ResourceService, resources } from '@xylem/wire/admin';
import { APPLY_PROGRESS_KEY } from '../store/records/apply-records.ts';
import { openRegistryStore } from '../store/registry-store.ts';
import { openUserBench } from './user-bench.ts';
import { createTempDir } from './world.ts';

type Files = string | readonly resources.ResourceFile[];
type Options = Partial<Omit<resources.DesiredResources, 'files'>>;

/** Starts a registry and returns the calls of `xylem apply`, `diff` and `export`. A string is the file `all.yaml`. */
export async function openResourceBench(t: TestContext, store: RecordStore) {
  const file = join(await createTempDir(t), 'audit.log');
  const bench = await openUserBench(t, store, { root: 'xylem.example:7200', audit: { required: false, file } });
  const toDesired = (files: Files, options: Options): resources.DesiredResources =>
    resources.DesiredResources.fromPartial({
      ...options,
      files: typeof files === 'string' ? [{ path: 'all.yaml', text: files }] : [...files],
    });
  const tryApply = (files: Files, options: Options = {}, expectedRevision = '') =>
    bench.call(ResourceService.applyResources, { desired: toDesired(files, options), expectedRevision }, 240_000);
  return {
    ...bench,
    tryApply,
    /** Fails unless all changes are made. */
    async apply(files: Files, options: Options = {}): Promise<resources.ResourcePlan> {
      const { plan, accepted, finished, skipped } = await tryApply(files, options);
      assert.deepEqual([plan?.problems, accepted, finished, skipped], [[], true, true, []]);
      return plan ?? assert.fail('no plan');
    },
    async diff(files: Files, options: Options = {}): Promise<resources.ResourcePlan> {
      const request = { desired: toDesired(files, options) };
      return (await bench.call(ResourceService.diffResources, request, 240_000)).plan ?? assert.fail('no plan');
    },
    exportFiles: async (owner = '') => (await bench.call(ResourceService.exportResources, { owner }, 240_000)).files,
    async listOwners(): Promise<string[]> {
      const page = await bench.call(ResourceService.listResourceOwners, {
        pageSize: 0,
        pageToken: '',
        kind: '',
        name: '',
      });
      return page.resources.map(({ kind, name, owner }) => `${kind} ${name} ${owner}`);
    },
    readAudit: (): AuditEntry[] =>
      readFileSync(file, 'utf8')
        .split('\n')
        .flatMap((line) => (line === '' ? [] : JSON.parse(line))),
  };
}

export function listChanges({ changes }: resources.ResourcePlan): string[] {
  return changes.map(({ action, kind, name }) => `${action} ${kind} ${name}`);
}

export function createSshKey(comment = ''): string {
  const key = generateKeyPairSync('ed25519').publicKey.export({ format: 'der', type: 'spki' }).subarray(-32);
  const body = Buffer.concat([Buffer.from('\0\0\0\x0bssh-ed25519\0\0\0\x20'), key]).toString('base64');
  return `ssh-ed25519 ${body} ${comment}`.trim();
}

/** Declares the users `user0`, `user1` and so on. */
export function declareUsers(count: number, fields: (index: number) => string): string {
  return Array.from({ length: count }, (_, index) => `---\nkind: User\nname: user${index}\n${fields(index)}\n`).join(
    '',
  );
}

export async function listStoredValues(store: RecordStore, prefix: string): Promise<string[]> {
  const records = openRegistryStore(store, () => undefined);
  return (await records.list(prefix, String).finally(() => records.close())).flatMap(({ record }) => record ?? []);
}

/** Returns a store that awaits `before` ahead of each transaction which starts, advances or ends a large run. */
export function interceptProgress(store: RecordStore, before: (index: number) => Promise<void> | void): RecordStore {
  let count = 0;
  const isProgress = ({ success }: TxnOperation): boolean =>
    success.some(({ type, key }) => type !== 'get' && key === APPLY_PROGRESS_KEY);
  return {
    ...store,
    maintain: () => store.maintain(),
    connect(options) {
      const client = store.connect(options);
      const run = client.run.bind(client);
      client.run = async (operation, timeoutMs) => {
        if (operation.type === 'txn' && isProgress(operation)) await before(count++);
        return run(operation, timeoutMs);
      };
      return client;
    },
  };
}

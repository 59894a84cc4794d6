import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { GrpcServer, StatusError, handleUnary } from '@xylem/grpc';
import { memoryTlsSource } from '@xylem/pki';
import { AdminService, ResourceService } from '@xylem/wire/admin';
import { FakeRootProxy } from '../testing/root-proxy.ts';
import { runCommand } from '../testing/run.ts';

const UNAVAILABLE = 14;
const GRANT = 'policy grant bob --site berlin --node web:22';

for (const [command, fault, expectedStatus, check] of [
  [`${GRANT} --timeout-ms 3000`, 'is silent', 75, 'policy history'],
  [GRANT, 'stops', 75, 'policy history'],
  [GRANT, 'has no answer from its store', 75, 'policy history'],
  ['apply FILE', 'stops', 75, 'diff'],
  [GRANT, 'refuses', 69, undefined],
  [GRANT, 'is down', 69, undefined],
  [`${GRANT} --dry-run`, 'stops', 69, undefined],
  ['policy history', 'has no answer from its store', 69, undefined],
] as const)
  test(`if the registry ${fault}, the outcome of ${command} is ${check ? 'unknown' : 'a failure'}`, async (t) => {
    const directory = mkdtempSync(join(tmpdir(), 'xylem-outcome-'));
    t.after(() => rmSync(directory, { recursive: true }));
    const proxy = await FakeRootProxy.start();
    t.after(() => proxy.close());
    let calls = 0;
    const handle = (): Promise<never> => {
      calls += 1;
      if (fault === 'stops') void registry.close(0);
      if (fault === 'stops' || fault === 'is silent') return new Promise(() => undefined);
      throw new StatusError(UNAVAILABLE, 'no store', { reason: fault === 'refuses' ? undefined : 'unanswered' });
    };
    const registry: GrpcServer = new GrpcServer({
      tls: memoryTlsSource(await proxy.issue({ kind: 'registry', registry: 'r1' })),
      services: [
        handleUnary(ResourceService.applyResources, handle),
        handleUnary(AdminService.editPolicy, handle),
        handleUnary(AdminService.listPolicies, handle),
      ],
    });
    t.after(() => registry.close(0));
    const address = `127.0.0.1:${await registry.listen('127.0.0.1:0')}`;
    if (fault === 'is down') await registry.close(0);
    const file = join(directory, 'users.yaml');
    writeFileSync(file, 'kind: User\nname: alice\n');
    const admin = await proxy.identity(directory, { kind: 'user', user: 'ann' });
    const words = command.split(' ').map((word) => (word === 'FILE' ? file : word));
    const { status, err } = await runCommand([...words, '--registry', address, '--admin-dir', admin]);
    assert.equal(/the outcome is unknown.* check with: xylem (.*)\n$/.exec(err)?.[1], check, err);
    assert.deepEqual([status, calls], [expectedStatus, fault === 'is down' ? 0 : 1], err);
  });

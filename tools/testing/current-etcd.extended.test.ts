/** Other tests use the machine's etcd, which is 3.4 on Debian 12. This runs those of the store on the one that Compose ships. */
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempDisposableSync, readFileSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { test } from 'node:test';

import { findDownload } from '@xylem/testkit/downloads';

const root = join(import.meta.dirname, '..', '..');
const etcd = join(await findDownload('go-tool:go.etcd.io/etcd/server/v3@v3.6.17'), 'server');
const FILES = [
  'libs/core/store/src/compliance.test.ts',
  'libs/core/store/src/etcd/*.test.ts',
  'libs/core/store/src/restore.test.ts',
  'apps/registry/src/store/registry-store.test.ts',
  'apps/registry/src/store/store-tls.test.ts',
  'apps/e2e/src/operations/operators.test.ts',
];

test("the store's tests pass on the etcd of docker-compose.yml", (t) => {
  const [, version] = /Version: (.+)/.exec(execFileSync(etcd, ['--version'], { encoding: 'utf8' }));
  assert.ok(readFileSync(join(root, 'docker-compose.yml'), 'utf8').includes(`etcd:v${version}}`));
  using programs = mkdtempDisposableSync(join(tmpdir(), 'xylem-etcd-programs-'));
  symlinkSync(etcd, join(programs.path, 'etcd'));
  const env = { ...process.env, NODE_TEST_CONTEXT: undefined, PATH: `${programs.path}${delimiter}${process.env.PATH}` };
  const args = ['--test', '--test-concurrency=1', '--test-reporter=spec', ...FILES];
  const { status, stdout } = spawnSync(process.execPath, args, { cwd: root, env, encoding: 'utf8' });
  assert.equal(status, 0, stdout);
  assert.match(stdout, /^ℹ skipped 0$/m);
  t.diagnostic(/^ℹ pass \d+$/m.exec(stdout)[0]);
});

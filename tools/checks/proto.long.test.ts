import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { test, type TestContext } from 'node:test';

import { RELEASES_FILE } from '@xylem/testkit/releases';

import { REPOSITORY } from '../testing/fixture.ts';
import { generated, protoBreaking, protoLint } from './proto.ts';

const FILE = 'proto/xylem/carry/v1/carry.proto';

/** Creates a temporary repository with Xylem's protobuf definitions and their generated code. */
function makeContracts(t: TestContext): string {
  const root = mkdtempSync(join(tmpdir(), 'xylem-proto-'));
  t.after(() => rmSync(root, { recursive: true, force: true }));
  for (const directory of ['proto', 'libs/core/wire'])
    cpSync(join(REPOSITORY, directory), join(root, directory), { recursive: true });
  mkdirSync(dirname(join(root, RELEASES_FILE)), { recursive: true });
  writeFileSync(join(root, RELEASES_FILE), JSON.stringify([{ name: '1.0.0', ref: 'v1.0.0', format: 2 }]));
  symlinkSync(join(REPOSITORY, 'node_modules'), join(root, 'node_modules'));
  return root;
}

function commit(root: string, ...tags: readonly string[]): void {
  const git = (...args: readonly string[]): void => {
    execFileSync('git', ['-c', 'user.name=test', '-c', 'user.email=test@localhost', ...args], {
      cwd: root,
      stdio: 'ignore',
    });
  };
  git('init', '--initial-branch=main');
  git('add', 'proto');
  git('commit', '--message=contracts');
  for (const tag of tags) git('tag', tag);
}

function edit(root: string, file: string, change: (text: string) => string): void {
  const before = readFileSync(join(root, file), 'utf8');
  const after = change(before);
  assert.notEqual(after, before, `the edit did not change ${file}`);
  writeFileSync(join(root, file), after);
}

test('reports a message name that violates the buf lint rules', async (t) => {
  const root = makeContracts(t);
  edit(root, FILE, (text) => `${text}\nmessage lower_case {}\n`);
  const outcome = await protoLint.run(root);
  assert.equal(outcome.kind, 'failed');
  assert.match(outcome.output, /carry\.proto:\d+:\d+:Message name "lower_case" should be PascalCase/);
});

test('reports generated code that was edited', async (t) => {
  const root = makeContracts(t);
  edit(root, 'libs/core/wire/src/gen/xylem/carry/v1/carry.ts', (text) => `${text}// edited\n`);
  assert.deepEqual(await generated.run(root), {
    kind: 'failed',
    output: 'libs/core/wire/src/gen/xylem/carry/v1/carry.ts: does not match proto/; run `npm run generate`',
  });
});

test('reports a field whose number changed since the release', async (t) => {
  const root = makeContracts(t);
  commit(root, 'v1.0.0');
  assert.equal((await protoBreaking.run(root)).kind, 'passed');
  edit(root, FILE, (text) => text.replace(/(^ +bytes \w+ = )\d+;/m, '$1999;'));
  const outcome = await protoBreaking.run(root);
  assert.equal(outcome.kind, 'failed');
  assert.match(outcome.output, /carry\.proto:\d+:\d+:/);
});

test('reports a field that was renamed since the release, although its encoding is the same', async (t) => {
  const root = makeContracts(t);
  commit(root, 'v1.0.0');
  edit(root, FILE, (text) => text.replace(/(^ +bytes )\w+( = \d+;)/m, '$1renamed$2'));
  const outcome = await protoBreaking.run(root);
  assert.equal(outcome.kind, 'failed');
  assert.match(outcome.output, /changed name from "\w+" to "renamed"/);
});

test('accepts a deleted method only if the changelog lists it as removed', async (t) => {
  const root = makeContracts(t);
  commit(root, 'v1.0.0');
  edit(root, 'proto/xylem/admin/v1/admin.proto', (text) => text.replace(/^ +rpc RemoveRegistry\(.*\n/m, ''));
  for (const [name, kind] of [
    ['Other', 'failed'],
    ['RemoveRegistry', 'passed'],
  ]) {
    writeFileSync(join(root, 'CHANGELOG.md'), `### Removed\n\n- \`AdminService/${name}\`\n`);
    assert.equal((await protoBreaking.run(root)).kind, kind);
  }
});

test('fails when the last release is not in the clone', async (t) => {
  const root = makeContracts(t);
  commit(root);
  const outcome = await protoBreaking.run(root);
  assert.equal(outcome.kind, 'failed');
  assert.match(outcome.output, /git fetch --unshallow/);
});

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { completionScript } from '@xylem/cli/commands/completion';
import { readCachedNames, cacheNames, closestNames } from './name-cache.ts';
import { createProgram } from '@xylem/cli/program';
import { FEATURES } from '@xylem/cli/testing/run';

const KNOWN = ['web.berlin', 'db.berlin', 'web.tokyo', 'build-7.tokyo'];

test('suggests the closest names for a typo, and none for an unrelated name', () => {
  assert.deepEqual(closestNames('wbe.berlin', KNOWN), ['web.berlin']);
  assert.deepEqual(closestNames('web.tokio', KNOWN), ['web.tokyo']);
  assert.deepEqual(closestNames('bulid7.tokyo', KNOWN), ['build-7.tokyo']);
  assert.deepEqual(closestNames('printer.lisbon', KNOWN), []);
});

test('caches node names, including those of offline nodes', (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-names-'));
  t.after(() => rmSync(directory, { recursive: true }));
  assert.deepEqual(readCachedNames(directory), { nodes: [], ports: new Map(), networks: [], rootProxies: [] });
  const nodes = [{ name: 'web', ports: [80], machine: '' }];
  const away = { leaf: 'tokyo', agent: 'a1', nodes, absentMs: 5n, lastProxy: '', detail: '' };
  const answer = { leaves: [{ leaf: 'berlin', nodes }], absent: [away], rootProxies: ['10.0.0.1:7200'] };
  const { ports, ...names } = cacheNames(directory, answer);
  assert.deepEqual(ports.get('web.tokyo'), [80]);
  assert.deepEqual(names, { nodes: ['web.berlin', 'web.tokyo'], networks: [], rootProxies: ['10.0.0.1:7200'] });
  assert.deepEqual(readCachedNames(directory), { ...names, ports: new Map() });
});

test('bash completes commands, options and names of nodes without starting xylem', (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-names-'));
  t.after(() => rmSync(directory, { recursive: true }));
  writeFileSync(join(directory, 'nodes'), KNOWN.map((name) => `${name}\n`).join(''));
  const script = completionScript(
    'bash',
    createProgram({ out: () => {}, note: () => {}, color: false, rows: undefined }, FEATURES),
  );
  const complete = (...words: readonly string[]): string => {
    const typed = `COMP_WORDS=(${words.join(' ')}); COMP_CWORD=${words.length - 1}; _xylem; echo "\${COMPREPLY[@]}"`;
    const env = { PATH: '/usr/bin:/bin', XYLEM_IDENTITY_DIR: directory };
    return execFileSync('bash', ['--norc', '-c', `${script}\n${typed}`], { env, encoding: 'utf8' }).trim();
  };
  assert.equal(complete('xylem', 'forw'), 'forward');
  for (const command of ['connect', 'ssh']) {
    assert.equal(complete('xylem', command, 'web'), 'web.berlin web.tokyo');
  }
  assert.equal(complete('xylem', 'top', '--js'), '--json');
});

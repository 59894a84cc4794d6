import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { WITHOUT_LINUX } from '@xylem/testkit/skips';
import { readLastGood, restoreFiles, saveLastGood } from './last-good.ts';

test(
  'a rollback keeps the edit beside the file, and does not bring a removed node back',
  { skip: WITHOUT_LINUX },
  (t) => {
    const parent = mkdtempSync(join(tmpdir(), 'xylem-last-good-'));
    t.after(() => rmSync(parent, { recursive: true }));
    const [directory, file] = [join(parent, 'agent'), join(parent, 'agent', 'leaf-agent.yaml')];
    mkdirSync(directory);
    writeFileSync(file, 'root: good # note\nnodes:\n- name: web\n- name: db\n');
    saveLastGood(directory, [file], 'unit');
    const edited = 'root: typo\nnodes:\n- name: web\n';
    writeFileSync(file, edited);
    const [rejected] = restoreFiles(readLastGood(directory), ['nodes', 'databases']);
    assert.equal(readFileSync(file, 'utf8'), 'root: good # note\nnodes:\n- name: web\n');
    assert.equal(readFileSync(rejected, 'utf8'), edited);
  },
);

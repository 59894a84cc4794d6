import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { FEATURES, runXylem } from '../testing/run.ts';
import { changesDeployment } from './deployment-notice.ts';
import { createProgram } from './program.ts';

test('tells changes from other commands', () => {
  const program = createProgram({ out() {}, note() {}, color: false, rows: undefined }, FEATURES);
  const find = (path) =>
    path.split(' ').reduce((parent, name) => parent.commands.find((each) => each.name() === name), program);
  const changes = ['apply', 'users rm', 'machines label', 'policy set', 'access approve', 'publish add', 'kill'];
  const others = ['diff', 'users ls', 'policy check', 'access show', 'doctor', 'ls', 'login', 'nodes add', 'top'];
  assert.deepEqual(
    [...changes, ...others].filter((path) => changesDeployment(find(path))),
    changes,
  );
});

test('a change names its profile once there are several', async (t) => {
  const HOME = mkdtempSync(join(tmpdir(), 'xylem-notice-'));
  t.after(() => rmSync(HOME, { recursive: true }));
  const addProfile = (path, root) => {
    mkdirSync(join(HOME, '.config/xylem', path), { recursive: true });
    writeFileSync(join(HOME, '.config/xylem', path, 'client.yaml'), `root: ["${root}"]\n`);
  };
  const approve = async (...flags) => (await runXylem(['access', 'approve', 'abcd', ...flags], { HOME })).err;
  addProfile('', '127.0.0.1:1');
  assert.doesNotMatch(await approve(), /using/);
  addProfile('profiles/lab', '127.0.0.1:2');
  assert.match(await approve(), /^using profile default \(127.0.0.1:1\)\n/);
  assert.match(await approve('--profile', 'lab'), /^using profile lab \(127.0.0.1:2\)\n/);
  const moved = { configured: '127.0.0.1:2', inUse: '127.0.0.1:3', current: ['127.0.0.1:3'], earlier: ['127.0.0.1:2'] };
  writeFileSync(join(HOME, '.config/xylem/profiles/lab/addresses.json'), JSON.stringify(moved));
  assert.match(await approve('--profile', 'lab'), /^using profile lab \(127.0.0.1:3\)\n/);
});

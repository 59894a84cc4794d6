import assert from 'node:assert/strict';
import {
  lstatSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { devNull, tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { after, test } from 'node:test';
import { parse } from 'yaml';
import { RESTORED_KUBECONFIGS, RESHAPED_KUBECONFIGS } from './testing/kubeconfigs.ts';
import { CREDENTIAL_COMMAND, putKubeconfigEntry, removeKubeconfigEntry } from './kubeconfig-file.ts';

const root = mkdtempSync(join(tmpdir(), 'xylem-kubeconfig-'));
after(() => rmSync(root, { recursive: true }));

const ENTRY = {
  name: 'xylem-no',
  server: 'https://127.0.0.1:20000',
  ca: 'PEM',
  command: ['/opt/my tools/xylem', CREDENTIAL_COMMAND, 'no'],
  namespace: undefined,
  makesCurrent: false,
};
const EXISTING = `# My clusters
apiVersion: v1
clusters:
- cluster:
    server: https://prod.example.com # behind the VPN
  name: prod
contexts:
- context:
    cluster: prod
    user: me
  name: prod
current-context: prod
kind: Config
preferences: {}
users:
- name: me
  user:
    token: "0123"
`;

function write(text: string | Buffer): string {
  const file = join(mkdtempSync(join(root, 'case-')), 'config');
  writeFileSync(file, text, { mode: 0o640 });
  return file;
}

interface Kubeconfig {
  readonly 'current-context': string;
  readonly contexts: readonly { readonly context: object }[];
  readonly users: readonly { readonly user: { readonly exec: { readonly args: readonly unknown[] } } }[];
}

const read = (file: string): Kubeconfig => parse(readFileSync(file, 'utf8'), { version: '1.1' }) as Kubeconfig;

test('adding and removing a context leaves the text, mode and link of a kubeconfig as they were', () => {
  const file = write(EXISTING);
  const { mode } = statSync(file);
  const link = `${file}-link`;
  symlinkSync(file, link);
  putKubeconfigEntry([link], ENTRY);
  assert.deepEqual(read(file).users[1]?.user.exec.args, [CREDENTIAL_COMMAND, 'no']);
  assert.deepEqual(removeKubeconfigEntry([link], ENTRY.name), [link]);
  assert.equal(readFileSync(file, 'utf8'), EXISTING);
  assert.equal(statSync(file).mode, mode);
  assert.ok(lstatSync(link).isSymbolicLink());
  assert.deepEqual(readdirSync(dirname(file)).sort(), ['config', 'config-link', 'config-link.xylem-backup']);
});

test('a missing, empty or JSON file gets the context once, and a second run keeps its namespace', () => {
  const json = write('{"clusters": null, "contexts": [], "kind": "Config"}');
  for (const file of [join(root, 'new', 'config'), write(''), write('# none\n'), write('users: null\n'), json]) {
    putKubeconfigEntry([file], { ...ENTRY, namespace: 'shop' });
    putKubeconfigEntry([file], { ...ENTRY, makesCurrent: true });
    const context = { cluster: ENTRY.name, user: ENTRY.name, namespace: 'shop' };
    assert.deepEqual(read(file).contexts, [{ name: ENTRY.name, context }]);
    assert.equal(read(file)['current-context'], ENTRY.name);
  }
  assert.deepEqual(JSON.parse(readFileSync(json, 'utf8')), read(json));
});

test("an invalid file, a lock or someone else's entry is an error, and nothing is changed", () => {
  const cases = [
    ['users: [', ENTRY.name, /cannot read/],
    ['users: me', ENTRY.name, /are lists/],
    ['kind: Pod\n', ENTRY.name, /its kind is "Pod"/],
    ['a: 1\nusers: "open\n', ENTRY.name, /closing "quote at line/],
    ['users: *gone\n', ENTRY.name, /has no anchor/],
    ['users: &loop [*loop]\n', ENTRY.name, /too many values/],
    ['contexts:\n- name: e2\n', 'e2', /did not create/],
    [EXISTING, 'prod', /did not create/],
  ] as const;
  for (const [text, name, message] of cases) {
    const file = write(text);
    assert.throws(() => putKubeconfigEntry([file], { ...ENTRY, name }), message);
    assert.throws(() => putKubeconfigEntry([write(''), file], { ...ENTRY, name }), message);
    assert.throws(() => removeKubeconfigEntry([file], name), message);
    assert.equal(readFileSync(file, 'utf8'), text);
  }
  const locked = write(EXISTING);
  writeFileSync(`${locked}.lock`, '');
  assert.throws(() => putKubeconfigEntry([locked], ENTRY), /lock exists/);
  assert.deepEqual(readdirSync(dirname(locked)).sort(), ['config', 'config.lock']);
});

for (const [name, text] of Object.entries(RESTORED_KUBECONFIGS)) {
  test(`adding, updating and removing a context keeps every byte of a kubeconfig with ${name}`, () => {
    const file = write(text);
    putKubeconfigEntry([file, devNull], ENTRY);
    putKubeconfigEntry([file], ENTRY);
    assert.deepEqual(readFileSync(`${file}.xylem-backup`), Buffer.from(text));
    putKubeconfigEntry([file], { ...ENTRY, namespace: 'e1', command: [...ENTRY.command, '--profile', 'staging'] });
    if (name.includes('JSON')) assert.deepEqual(JSON.parse(readFileSync(file, 'utf8')), read(file));
    assert.deepEqual(removeKubeconfigEntry([file], ENTRY.name), [file]);
    assert.equal(readFileSync(file, 'latin1'), Buffer.from(text).toString('latin1'));
  });
}

test('a value that other entries share through an anchor changes only in its own place', () => {
  const file = write(RESHAPED_KUBECONFIGS['shared values']);
  putKubeconfigEntry([file], { ...ENTRY, makesCurrent: true });
  assert.deepEqual(read(file).contexts[0], { name: 'prod', context: { cluster: 'prod' } });
  assert.equal(read(file)['current-context'], ENTRY.name);
  assert.equal(read(file).users.length, 1);
});

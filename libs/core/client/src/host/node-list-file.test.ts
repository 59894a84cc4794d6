import assert from 'node:assert/strict';
import { linkSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { parse } from 'yaml';
import { addNodeEntry, editNodeList, removeNodeEntry } from './node-list-file.ts';
import type { NodeListText } from './node-list-file.ts';

const CACHE = { name: 'cache', ports: [{ port: 6379, address: 'localhost:6379' }] };
const HEAD = "# Berlin office\nleaf:   'berlin'\nnodes:\n# The shop\n";
const WEB = '-   name: Web   # public\n    ports:\n    - {port: 22, address: "a:22"}  # ssh\n';
const HTTP = '    - port: 80\n      address: a:80\n';
const BETWEEN = '\n# The database\n';
const DB = '-   name: db\n    ports: [{ port: 5432, address: b }]\n';
const TAIL = '    # to do: replica\n\n# Logging\nlog: {level: warn}\n';
const FILE = `${HEAD}${WEB}${HTTP}${BETWEEN}${DB}${TAIL}`;

const list = (text: string): NodeListText => ({ text, nodes: parse(text).nodes });

test('adding a node or a port leaves every other byte unchanged', () => {
  const added = '- name: cache\n  ports:\n    - port: 6379\n      address: localhost:6379\n';
  assert.equal(addNodeEntry(list(FILE), CACHE).text, FILE.replace(DB, `${DB}${added}`));
  assert.equal(
    addNodeEntry(list(FILE), { ...CACHE, name: 'web' }).text,
    FILE.replace(HTTP, `${HTTP}    - port: 6379\n      address: localhost:6379\n`),
  );
  assert.equal(addNodeEntry(list(FILE), { name: 'db', ports: [{ port: 5432, address: 'b' }] }).text, FILE);
});

test('removing a node or a port keeps the comments around it', () => {
  assert.equal(removeNodeEntry(list(FILE), 'web').text, `${HEAD}${BETWEEN}${DB}${TAIL}`);
  assert.equal(removeNodeEntry(list(FILE), 'web:80/tcp').text, FILE.replace(HTTP, ''));
  assert.equal(removeNodeEntry(list(FILE), 'db:5432').text, FILE.replace(DB, ''));
});

test('adding and then removing a node restores CRLF, JSON and flow-style files', () => {
  const flow = 'nodes: [\n  { name: a, ports: [{ port: 1, address: a }] }, # first\n]\n';
  for (const text of [`\ufeff${FILE.replaceAll('\n', '\r\n')}`, JSON.stringify(parse(FILE), null, 2), flow])
    assert.equal(removeNodeEntry(addNodeEntry(list(text), CACHE), 'cache').text, text);
  assert.match(addNodeEntry(list(FILE.replaceAll('\n', '\r\n')), CACHE).text, /^(?:[^\r\n]*\r\n)+$/);
  assert.equal(parse(addNodeEntry(list(`nodes:\n${DB.trimEnd()}`), CACHE).text).nodes.length, 2);
});

test('an edit is refused if it names nothing or leaves no node', () => {
  assert.throws(() => removeNodeEntry(list(FILE), 'wbe'), /no such node: "wbe"/);
  assert.throws(() => removeNodeEntry(list(FILE), 'db:'), /no entry for port ""; it has 5432/);
  assert.throws(() => removeNodeEntry(list(`nodes:\n${DB}`), 'db'), /at least one node/);
});

test('a node that shares its ports through an alias keeps them when the other node changes', () => {
  const shared = list('nodes:\n- name: a\n  ports: &p\n  - {port: 1, address: a}\n- name: b\n  ports: *p\n');
  const b = { name: 'b', ports: [{ port: 1, address: 'a' }] };
  assert.deepEqual(parse(addNodeEntry(shared, { ...CACHE, name: 'a' }).text).nodes[1], b);
  assert.deepEqual(parse(removeNodeEntry(shared, 'a').text).nodes, [b]);
});

test('the last node can be removed if the agent offers networks or discovers services', () => {
  for (const rest of ['networks: [ { subnets: [ 10.1.0.0/16 ] } ]\n', 'discover: { docker: { enabled: true } }\n']) {
    const emptied = removeNodeEntry(list(`# Berlin office\nnodes:\n${DB}${rest}`), 'db');
    assert.deepEqual(emptied, { text: `# Berlin office\nnodes: []\n${rest}`, nodes: [] });
    assert.deepEqual(parse(addNodeEntry(emptied, CACHE).text), { ...parse(rest), nodes: [CACHE] });
  }
  const disabled = list(`nodes:\n${DB}networks: []\ndiscover: { docker: { enabled: false } }\n`);
  assert.throws(() => removeNodeEntry(disabled, 'db'), /at least one node/);
});

test('the first and the last node leave the layout, encoding and hard links of the file unchanged', (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-nodes-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const file = join(directory, 'leaf-agent.yaml');
  const bytes = Buffer.from('\uFEFFnodes: []  # none\r\nnetworks:\r\n-   subnets: [10.1.0.0/16]\r\n', 'utf16le');
  writeFileSync(file, bytes);
  linkSync(file, `${file}.link`);
  editNodeList(file, (nodes) => addNodeEntry(nodes, CACHE));
  assert.deepEqual(parse(readFileSync(`${file}.link`, 'utf16le')).nodes, [CACHE]);
  editNodeList(file, (nodes) => removeNodeEntry(nodes, 'cache'));
  assert.deepEqual(readFileSync(file), bytes);
});

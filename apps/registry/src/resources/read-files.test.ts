import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readResourceFiles } from './read-files.ts';
import { writeResourceFiles } from './write-files.ts';

const POLICY = 'rules:\n  - name: ops\n    allow: [group:ops]\n    sites: [berlin]\n    nodes: [web]\n';
const ALICE = {
  kind: 'User',
  name: 'alice',
  groups: ['dev', 'ops'],
  logins: [],
  sshKeys: [],
  disabled: undefined,
} as const;

async function read(...texts: string[]) {
  const files = texts.map((text, i) => ({ path: `${i}.yaml`, text }));
  const parsed = await readResourceFiles(files);
  assert.deepEqual(await readResourceFiles(files), parsed, 'remembered documents give the same result');
  const { declarations, problems } = parsed;
  return {
    resources: [...declarations.values()].map(({ resource }) => resource),
    problems: problems.map(({ path, line, message }) => `${path}:${line}: ${message}`),
  };
}

for (const [form, text] of Object.entries({
  'plain YAML': 'kind: User\nname: alice\ngroups: [ops, dev]',
  'a byte order mark and CRLF': '\ufeff---\r\nkind: User\r\nname: alice\r\ngroups:\r\n- ops\r\n- dev\r\n',
  'CR line ends': 'kind: User\rname: alice\rgroups: [ops, dev]\r',
  'directives, comments and empty documents':
    '%YAML 1.2\n# x\n---\nkind: User\nname: alice\ngroups: [ops, dev]\n...\n---\n# y\n---\n',
  'other case, repeats and empty keys': 'kind: user\nname: Alice\ngroups: [ops, dev, ops]\nlogins:\nsshKeys: []\n',
  'a JSON list': '[\n\t{"kind": "User", "name": "alice", "groups": ["ops", "dev"]}\n]',
  'a Group': 'kind: Group\nname: ops\nmembers: [alice]\n---\nkind: User\nname: alice\ngroups: [dev]\n',
})) {
  test(`reads a user from ${form}`, async () => {
    assert.deepEqual(await read(text), { resources: [ALICE], problems: [] });
  });
}

test('accepts a byte order mark at the start of every document', async () => {
  const user = (name: string): string => `kind: User\r\nname: ${name}\r\n`;
  const joined = `\ufeff${user('a')}\ufeff---\r\n${user('b')}---\n\ufeff${user('c')}\ufeff# d\n---\n${user('d')}`;
  const { resources, problems } = await read(joined);
  assert.deepEqual([resources.map(({ name }) => name), problems], [['a', 'b', 'c', 'd'], []]);
});

test('reads a long list in parts, and keeps its line numbers', async () => {
  const list = `# users\n---\n${Array.from({ length: 2_000 }, (_, i) => `- kind: User\n  name: u${i}\n`).join('')}`;
  const { resources, problems } = await read(`${list}- kind: User\n  name: u1500\n`);
  assert.equal(resources.length, 2_000);
  assert.deepEqual(problems, ['0.yaml:4003: User u1500 is also declared at 0.yaml:3003; keep one']);
});

test('a remembered document is reported where it now stands', async () => {
  const list = '---\n- { kind: User, name: first }\n- { kind: User, name: moved }\n';
  await read(list);
  const { problems } = await read('# x\nkind: User\nname: moved\n', `kind: User\nname: other\n${list}`);
  assert.deepEqual(problems, ['1.yaml:5: User moved is also declared at 0.yaml:2; keep one']);
});

test('takes a policy file as it is, without the header of xylem policy get', async () => {
  const { resources } = await read(`# xylem policy version 7: a note\n# ours\n---\n${POLICY}`);
  assert.deepEqual(resources, [{ kind: 'Policy', name: 'policy', text: `# ours\n---\n${POLICY}` }]);
});

for (const [text, expected] of [
  ['# x\n---\nkind: User\nname: a\n---\nkind: User\nname: b\ngroup: [x]\n', /^0.yaml:8: User: unknown key "group"/],
  ['kind: User\nname: a\ngroups: dev, ops\n', /^0.yaml:3: User: groups: expected a list/],
  ['kind: User\nname: a\ndisabled:\n', /^0.yaml:3: User: disabled: expected true or false/],
  ['kind: User\nname: a\nname: b\n', /^0.yaml:3: duplicate key "name"/],
  ['kind: User\nname: a\n---\nkind: ServiceAccount\nname: A\n', /^0.yaml:4: .* is also declared at 0.yaml:1/],
  ['\nkind: User\ngroups: [x]\n', /^0.yaml:2: User: the key "name" is missing/],
  ['{"kind": "User",\n"name": null}', /^0.yaml:2: null is not a value/],
  ['name: a\ngroups: [x]\n', /^0.yaml:1: the key "kind" is missing/],
  ['name: a\nkind: constructor\n', /^0.yaml:2: unknown kind "constructor"/],
  ['kind: User\nname: a\n---\nkind: User\n\tname: b\n', /^0.yaml:5: the line is indented with a tab/],
  ['kind: User\nname: a\n---\nkind: User\nname:\u00a0b\n', /^0.yaml:5: the line contains a no-break space/],
  ['kind: User\nname: a\ngroups:\n\u00a0\u00a0- b\n', /^0.yaml:4: the line contains a no-break space/],
  ['kind: User\nname: a\ufeffb\n', /^0.yaml:2: the line contains a byte order mark/],
  [
    '- kind: User\n  name: a\n- kind: Labels\n  name: x\n  labels: {env: "a|b"}\n',
    /^0.yaml:5: Labels: labels: invalid/,
  ],
  ['kind: Labels\nname: x\nlabels: {env: "a,b=c"}\n', /^0.yaml:3: Labels: labels: invalid/],
  ['kind: Labels\nname: x\nlabels: {__proto__: a}\n', /^0.yaml:3: .*__proto__/],
  ['kind: Group\nname: ops\nmembers: [nobody]\n', /^0.yaml:1: Group ops: nobody is not a User/],
  ['kind: WorkloadRule\nname: r\nissuer: x\n', /^0.yaml:1: WorkloadRule: write either serviceAccount or site/],
  ['kind: WorkloadRule\nname: r\nissuer: x\nserviceAccount: a\nttl: 30\n', /^0.yaml:5: .*invalid duration "30"/],
  ['kind: Publication\nname: 80\nuser: a\nto: web.berlin\n', /^0.yaml:4: Publication: to: /],
  [`# x\n${POLICY}    color: red\n`, /^0.yaml:7: .*color/],
  ['kind: User\nname: a\n---\nkind: Policy\ntext: |\n  rules: []\n  color: red\n', /^0.yaml:7: .*color/],
] as const) {
  test(`reports ${expected.source}`, async () => {
    assert.match((await read(text)).problems[0] ?? '', expected);
  });
}

test('refuses secrets without repeating them', async () => {
  const { problems } = await read(
    'kind: User\nname: a\npassword: hunter2hunter2\n',
    'kind: User\nname: b\nsshKeys:\n  - |\n    -----BEGIN OPENSSH PRIVATE KEY-----\n    hunter2\n',
  );
  assert.match(problems[0] ?? '', /^0.yaml:3: User: unknown key "password"; secrets do not belong in these files/);
  assert.match(problems[1] ?? '', /^1.yaml:4: User: sshKeys: .*this is a private key/);
  assert.doesNotMatch(problems.join(), /hunter2/);
});

test('reads back what it writes, also from concatenated files', async () => {
  const resources = [
    { kind: 'Policy', name: 'policy', text: `  # indented\n---\n${POLICY.trimEnd()}` },
    { ...ALICE, name: '007', groups: ['Domain Users', 'no', 'null'], disabled: true },
    {
      kind: 'Labels',
      name: '1e3',
      labels: ['aws:cost center=@r: d', 'k8s.io/edge=', 'version=1.10'],
      nodes: [{ node: 'web', labels: ['on=true'] }],
    },
    { kind: 'Publication', name: '5353/udp', user: '007', to: 'dns.berlin:53/udp' },
  ] as const;
  const files = await writeResourceFiles(resources);
  assert.deepEqual(await read(files.map(({ text }) => text).join('')), { resources, problems: [] });
});

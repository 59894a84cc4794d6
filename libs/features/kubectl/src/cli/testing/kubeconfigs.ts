/** Kubeconfigs that kubectl accepts. */

const PLAIN_VALUES = `apiVersion: v1
kind: Config
clusters: []
contexts:
- context:
    cluster: ""
    namespace: e1
    user: dev
  name: e2
current-context: ""
users:
- name: dev
  user:
    exec:
      apiVersion: client.authentication.k8s.io/v1beta1
      args:
      - --dir
      - .
      command: login-helper
`;
const EMPTY_LISTS = 'clusters: []\ncontexts: []\n';
const DATA = { kind: 'Config', clusters: [], users: [{ name: 'a', user: { token: 't' } }], contexts: [{ name: 'a' }] };

/** Adding and removing a context gives the same bytes again. */
export const RESTORED_KUBECONFIGS = {
  'unquoted values that resemble numbers': PLAIN_VALUES,
  'nanoseconds and a 21-digit number': `${PLAIN_VALUES}extensions:
- name: tool
  extension: {expiry: 2026-01-02T03:04:05.123456789Z, id: 123456789012345678901, mode: 0644, enabled: yes}
`,
  'repeated keys': `users:\n- name: shadowed\ncurrent-context: a\n${PLAIN_VALUES}      command: other\n`,
  'a byte order mark and CRLF': `\uFEFF${PLAIN_VALUES.replaceAll('\n', '\r\n')}`,
  'mixed line endings': PLAIN_VALUES.replaceAll(':\n', ':\r\n'),
  'CR line endings': PLAIN_VALUES.replaceAll('\n', '\r'),
  'UTF-16': Buffer.from(`\uFEFF${PLAIN_VALUES}`, 'utf16le'),
  'no final line break': PLAIN_VALUES.trimEnd(),
  'an indented document': PLAIN_VALUES.replaceAll(/^(?=.)/gm, '   '),
  'a comment on and after every line': PLAIN_VALUES.replaceAll('\n', ' # a, b\n\n  # c\n'),
  'a second document': `%YAML 1.1\n---\n${PLAIN_VALUES}...\n---\nusers: [`,
  'compact JSON': JSON.stringify(DATA),
  'indented JSON': JSON.stringify(DATA, undefined, '\t'),
  'flow style': '{clusters: [ # none\n], users: [{name: a}, # a, b\n], contexts: [{name: a},]}\n',
  'unindented flow style': `${EMPTY_LISTS}users: [ # mine\n{name: a, user: {\ntoken: t}},#last\n]\n`,
  'an unindented string': `${EMPTY_LISTS}users:\n- name: "a"#mine\n  user:\n    token: "a\nb"\n`,
  'a block scalar': `${EMPTY_LISTS}users:\n  - name: a\n    user:\n      token: |+\n        "a\n        # b\n\n`,
  'null items and values': 'clusters:\n-\ncontexts:\n- name: a\n  context:\n# users\nusers: []\n',
  'anchors in other entries': `${EMPTY_LISTS}users:\n- &a {name: a, user: {token: t}}\n- <<: *a\n  name: b\n`,
};

/** The lists themselves must be written differently to take an entry. */
export const RESHAPED_KUBECONFIGS = {
  'null lists': 'clusters: null # none\nusers: ~\ncontexts:\n# later\ncurrent-context: # unset\n',
  'null lists in flow style': '{clusters: null, users, contexts: , current-context: }',
  'tags and explicit keys': 'clusters: !!null\nusers: !!seq []\n? contexts\ncurrent-context: !!str a\n',
  'an empty mapping': '{}',
  'a null document': 'null \t\n\t',
  'an empty first document': '--- # none\n---\nusers: []\n',
  'only a comment': '# none',
  'a block scalar without a final line break': 'users:\n- name: a\n  user:\n    token: |\n      t',
  'a folded current context': 'current-context: >-\n  a\nkind: Config\n',
  'shared values': `clusters: &id001 []
users: *id001
current-context: &now prod
contexts:
- name: *now
  context: {cluster: *now}
`,
  'lists from aliases and merges': `x-users: &users
- {name: e1, user: {token: "0123"}}
x-base: &base
  clusters:
  - name: a
    cluster: {server: 'https://127.0.0.1:1', insecure-skip-tls-verify: yes}
  current-context: a
clusters: [{name: overridden}]
<<: *base
users: *users
`,
};

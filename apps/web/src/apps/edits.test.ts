import assert from 'node:assert/strict';
import { test } from 'node:test';
import { udpPort } from '@xylem/base';
import {
  listOptionFields,
  listRoutes,
  listUpstreams,
  rebase,
  splitAddresses,
  toForm,
  toPublicChange,
  toRequest,
  withRoutes,
} from './edits.ts';

const options = [
  { name: 'hostHeader', values: ['localhost'] },
  { name: 'corsOrigins', values: ['https://a.example', 'https://b.example'] },
  { name: 'requestHeaders', values: ['X-Team'] },
];
const API = { path: '/api', upstream: 'api.home:80' };
const BEFORE = toForm({
  app: { host: 'a.example', upstream: 'a.home:80', options, keys: [], routes: [API] },
  subjects: ['user:carol', 'user:everyone', 'group:CN=Ops,OU=G'],
});
const NOTHING = { host: 'a.example', upstream: '', options: [], allow: [], openTo: [], disallow: [], isUpdate: true };

test('a request names only the fields that were changed', () => {
  for (const [typed, expected] of [
    [{}, {}],
    [{ upstream: ' a.home:80 ', cookieDomain: '' }, {}],
    [{ upstream: 'b.home:80' }, { upstream: 'b.home:80' }],
    [{ hostHeader: '' }, { options: [{ name: 'hostHeader', values: [] }] }],
    [{ title: 'Our photos, 2' }, { options: [{ name: 'title', values: ['Our photos, 2'] }] }],
    [{ pin: 'a, b c' }, { options: [{ name: 'pin', values: ['a', 'b', 'c'] }] }],
    [{ openTo: `${BEFORE.openTo}, group:family` }, { openTo: ['group:family'] }],
    [{ openTo: 'carol' }, { disallow: ['user:everyone', 'group:CN=Ops,OU=G'] }],
  ])
    assert.deepEqual(toRequest(BEFORE, { ...BEFORE, ...typed }), { ...NOTHING, ...expected }, JSON.stringify(typed));
});

test('a request names only the routes that were changed', () => {
  const change = (routes) => toRequest(BEFORE, withRoutes(BEFORE, routes)).options;
  assert.deepEqual(change(listRoutes(BEFORE)), []);
  assert.deepEqual(change([]), [{ name: '/api', values: [] }]);
  assert.deepEqual(change([API, { path: ' /b ', upstream: 'b.home:80' }]), [{ name: '/b', values: ['b.home:80'] }]);
  assert.deepEqual(change([{ ...API, path: '/v2' }]), [
    { name: '/api', values: [] },
    { name: '/v2', values: [API.upstream] },
  ]);
  assert.throws(() => change([API, API]), /Two routes have the path \/api/);
  assert.throws(() => change([{ ...API, path: 'title' }]), /must start with a slash/);
});

test('a wildcard is offered no option that it refuses, unless the option must be cleared', () => {
  for (const [form, expected] of [
    [{ host: 'a.example' }, ['signInTtl', 'cookieDomain']],
    [{ host: ' *.a.example' }, []],
    [{ host: '*.a.example', signInTtl: '7d' }, ['signInTtl']],
  ]) {
    const names = listOptionFields(form).map(({ name }) => name);
    assert.deepEqual(
      ['signInTtl', 'cookieDomain'].filter((name) => names.includes(name)),
      expected,
    );
  }
});

test('a new app is not an update', () => {
  assert.deepEqual(toRequest({}, { host: 'a.example', upstream: 'a.home:80', openTo: 'carol', exclusive: '' }), {
    ...NOTHING,
    upstream: 'a.home:80',
    openTo: ['carol'],
    isUpdate: false,
  });
});

test('an app becomes public only on request, and keeps its sources', () => {
  const home = { public: 'true', sources: '10.0.0.0/8' };
  for (const [before, after, expected] of [
    [{}, { sources: '10.0.0.0/8' }, undefined],
    [home, home, undefined],
    [{}, home, ['10.0.0.0/8']],
    [home, { ...home, sources: '10.0.0.0/8,::1' }, ['10.0.0.0/8', '::1']],
    [home, { ...home, sources: '' }, ['any']],
    [home, { ...home, public: '' }, 'private'],
  ])
    assert.deepEqual(toPublicChange(before, after), expected);
});

test("edits are applied to the app as it is now, and never replace someone else's", () => {
  const before = { title: 'A', openTo: 'ann', public: 'true', sources: '' };
  for (const [mine, theirs, saved, conflicts = []] of [
    [{ title: 'B' }, { openTo: '', public: '' }, { title: 'B' }],
    [{ openTo: 'ann, bob' }, { openTo: 'eve' }, { openTo: 'eve, bob' }],
    [{ openTo: '', title: 'B' }, { openTo: '', title: 'B' }, {}],
    [{ '/a': 'a.home:80' }, { '/b': 'b.home:80' }, { '/a': 'a.home:80' }],
    [{ '/a': 'a.home:80' }, { '/a': 'b.home:80' }, {}, ['/a']],
    [{ sources: '::1' }, { title: 'C' }, { sources: '::1' }],
    [{ title: 'B', public: '' }, { title: 'C' }, { public: '' }, ['title']],
    [{ sources: '::1' }, { public: '' }, {}, ['public']],
  ] as const) {
    const now = { ...before, ...theirs };
    assert.deepEqual(rebase(before, { ...before, ...mine }, now), { form: { ...now, ...saved }, conflicts });
  }
});

test('a comma separates addresses, but may be part of one', () => {
  for (const text of ['/a, /b?x=1,2 app.x:/c', '/a,/b?x=1,2,app.x:/c,', ' /a , /b?x=1,2 app.x:/c'])
    assert.deepEqual(splitAddresses(text), ['/a', '/b?x=1,2', 'app.x:/c']);
});

test('the form lists the ports that may serve a website, and keeps the current address', () => {
  const nodes = [
    { name: 'nas', ports: [22, 80, udpPort(53)] },
    { name: 'old', ports: [80], absence: {} },
    { name: 'shop', ports: [5_432], databaseProtocol: 'postgres' },
    { name: '10.1.0.0/16', ports: [80], networkPorts: ['80'] },
  ];
  const sites = [
    { name: 'home', nodes },
    { name: 'lab', nodes: nodes.slice(0, 1), absence: {} },
  ];
  const offered = ['nas.home:80', 'old.home:80 (offline)', 'nas.lab:80 (offline)'];
  for (const [current, expected] of [
    ['', offered],
    ['old.home:80', offered],
    ['https://nas.home:80', ['https://nas.home:80', ...offered]],
  ])
    assert.deepEqual(
      listUpstreams(sites, current).map(([, text]) => text),
      expected,
    );
});

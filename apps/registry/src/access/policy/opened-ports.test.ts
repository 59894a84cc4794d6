import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readNewPolicy } from '@xylem/policy';
import { assertStaysClosed, reviewOpenedPorts } from './opened-ports.ts';

const at = (keys: object = {}): object => ({ upstream: 'web.home:80', ...keys });
const [CLOSED, MOVED] = [at({ exclusive: true }), at({ exclusive: true, upstream: 'web.home:81' })];
const format = (apps: object, rules: readonly object[] = []): string => JSON.stringify({ apps, rules });
const read = (text: string) => readNewPolicy(text).policy ?? assert.fail(text);

test('a port opens under another app only if the policy says so', () => {
  const before = read(format({ 'a.test': CLOSED, 'b.test': at() })).apps;
  for (const [apps, problem, warning] of [
    [{ 'b.test': at() }, /exclusive app a.test, web.home:80 opens and the app b.test no longer receives/, /^$/],
    [{ 'a.test': MOVED, 'b.test': at() }, /give b.test "exclusive: true"/, /^$/],
    [{ 'b.test': at({ plainIdentityHeaders: true }) }, /can forge Xylem-User for the app b.test/, /^$/],
    [{ 'B.test': at({ exclusive: false }) }, /^$/, /b.test no longer receives/],
    [{ 'a.test': at(), 'b.test': at() }, /^$/, /b.test no longer receives/],
    [{ 'b.test': CLOSED }, /^$/, /^$/],
    [{ 'b.test': at(), 'c.test': CLOSED }, /^$/, /^$/],
    [{ 'a.test': CLOSED }, /^$/, /^$/],
    [{}, /^$/, /^$/],
  ] as const) {
    const text = format(apps);
    const { problems, warnings } = reviewOpenedPorts([before, read(text).apps], text);
    assert.match(problems.join(), problem, text);
    assert.match(warnings.join(), warning, text);
  }
});

test('the last exclusive app of a port stays while other users would gain that port', () => {
  const activePolicy = {
    rules: { policy: read(format({ 'a.test': CLOSED })) },
    users: [{ name: 'admin' }, { name: 'bob' }, { name: 'eve', disabled: true }],
    isAdmin: (user: string) => user === 'admin',
    getUserGroups: () => [],
    decisions: { isNode: () => true },
  };
  const allow = (user: string, node = '*'): object[] => [{ name: 'r', allow: [user], sites: ['*'], nodes: [node] }];
  for (const [apps, rules, isRefused, port = 80] of [
    [{}, allow('bob'), true],
    [{}, allow('bob', 'twin'), true],
    [{ 'a.test': MOVED }, allow('bob'), true],
    [{}, allow('bob'), false, 81],
    [{}, allow('bob', 'db'), false],
    [{}, allow('admin'), false],
    [{}, allow('eve'), false],
    [{ 'a.test': at() }, allow('bob'), false],
    [{ 'b.test': CLOSED }, allow('bob'), false],
  ] as const) {
    const host = { dnsName: '', addresses: ['10-0-0-5'], isLocal: false, ports: [port], hostPorts: [3000] };
    const hosts = ['web', 'twin'].map((node) => ({ ...host, node }));
    const nodes = hosts.map(({ node: name, ports }) => ({ name, ports }));
    const value = JSON.stringify({ leaf: 'home', nodes, addresses: { hosts, machineAddresses: [] } });
    const check = (): void =>
      assertStaysClosed(activePolicy, { range: () => [{ value }] }, 'a.test', format(apps, rules));
    if (isRefused) assert.throws(check, { message: /web.home:80 opens to bob, /, remedy: / --unset exclusive$/ });
    else assert.doesNotThrow(check);
  }
});

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { udpPort } from '@xylem/base';
import * as fc from 'fast-check';
import { evaluatePolicy, evaluatePolicyForAnyPort } from '../rules/decide.ts';
import { firstPortOutside } from '../rules/ports.ts';
import type { Policy } from '../rules/types.ts';
import { distribute } from '../testing/rules.ts';
import { formatPolicyProblem, readNewPolicy, readPolicy } from './read-policy.ts';

const ALLOW_ALL = "{name: all, allow: [everyone], leaves: ['*'], nodes: ['*']}";

/** Returns the policy in the form that root proxies and agents receive. */
function distributed(text: string): Policy {
  const outcome = readPolicy(text);
  assert.ok(outcome.ok, JSON.stringify(outcome));
  return distribute(outcome.policy);
}

function problemsOf(text: string): string {
  const outcome = readNewPolicy(text);
  assert.ok(!outcome.ok, 'the policy was accepted');
  return outcome.problems.map(formatPolicyProblem).join('\n');
}

function allows(policy: Policy, port: number, user = 'alice', groups: string[] = []): boolean {
  return evaluatePolicy(policy, { user, groups, leaf: 'berlin', node: 'db', port }).allowed;
}

describe('an unquoted port list', () => {
  const policyWith = (effect: string, nodes: string): string =>
    `rules: [${ALLOW_ALL}, {name: r, ${effect}: [everyone], leaves: [berlin], nodes: ${nodes}}]`;

  it('is refused in a new deny or record rule', () => {
    for (const effect of ['deny', 'record']) {
      for (const port of ['3306', '8000-8100', '53/udp']) {
        assert.ok(problemsOf(policyWith(effect, `[db:5432,${port}]`)).includes(`as in "db:5432,${port}"`));
      }
    }
    assert.ok(readNewPolicy(policyWith('deny', "['3306', 'db:5432']")).ok);
  });

  it('denies every listed port in a stored rule, with a notice', () => {
    const text = policyWith('deny', '[db:5432,3306,8000-8100]');
    const policy = distributed(text);
    assert.deepEqual(
      [5432, 3306, 8050, 80].map((port) => allows(policy, port)),
      [false, false, false, true],
    );
    const outcome = readPolicy(text);
    assert.match(outcome.ok ? outcome.notices.join() : '', /^rule r: "3306" after "db:5432"/);
  });

  it('opens nothing more in an allow rule, and causes a warning', () => {
    const outcome = readNewPolicy('rules: [{name: r, allow: [alice], leaves: [berlin], nodes: [db:80,443]}]');
    assert.ok(outcome.ok);
    assert.equal(allows(outcome.policy, 443), false);
    assert.match(outcome.warnings.join(), /"443" after "db:80".*the port is not allowed/);
  });
});

describe('ports in a rule', () => {
  it('may be ranges and name their protocol', () => {
    const policy = distributed(
      "rules: [{name: r, allow: [alice], leaves: [berlin], nodes: ['db:22/tcp, 8000-8100, 60-61/UDP']}]",
    );
    for (const port of [22, 8000, 8100, udpPort(61)]) assert.ok(allows(policy, port), String(port));
    for (const port of [udpPort(22), 7999, 8101, udpPort(8000), 60]) assert.ok(!allows(policy, port), String(port));
  });

  it('leave a node reachable only if deny ranges leave a port', () => {
    const reachable = (denied: string): boolean => {
      const text = `rules: [${ALLOW_ALL}, {name: r, deny: [alice], leaves: [berlin], nodes: ['db:${denied}']}]`;
      return evaluatePolicyForAnyPort(distributed(text), { user: 'alice', groups: [], leaf: 'berlin', node: 'db' })
        .allowed;
    };
    assert.equal(reachable('1-99,100,90-65535'), false);
    assert.equal(reachable('1-99,101-65535'), true);
  });

  it('are subtracted with the same result as a port-by-port search', async () => {
    const range = fc.tuple(fc.integer({ min: 1, max: 30 }), fc.nat(9)).map(([from, n]) => ({ from, to: from + n }));
    const has = (ranges: { from: number; to: number }[], port: number): boolean =>
      ranges.some(({ from, to }) => from <= port && port <= to);
    await fc.assert(
      fc.property(fc.array(range), fc.array(range), (wanted, excluded) => {
        const ports = Array.from({ length: 41 }, (_, port) => port);
        const expected = ports.find((port) => has(wanted, port) && !has(excluded, port));
        assert.equal(firstPortOutside(wanted, excluded), expected);
      }),
    );
  });
});

describe('names in a policy', () => {
  it('may be in any letter case, except those of groups', () => {
    const text = (user: string, leaf: string, node: string, flag: string): string =>
      `cutOpenConnections: ${flag}\nrules: [{name: r, allow: [${user}], leaves: [${leaf}], nodes: [${node}]}]`;
    assert.deepEqual(
      distributed(text('User:Alice', 'Berlin', 'DB:22', 'False')),
      distributed(text('alice', 'berlin', 'db:22', 'false')),
    );
    assert.equal(distributed('cutOpenConnections: True').cutOpenConnections, true);
    const outcome = readPolicy('groups: {ops: [bob]}\nrules: [{name: r, deny: [group:Ops], leaves: [a], nodes: [b]}]');
    assert.match(outcome.ok ? outcome.warnings.join() : '', /did you mean group:ops\?/);
  });

  it('may be any directory group', () => {
    for (const group of ['R&D', 'Geschäftsführung', 'CN=Ops,OU=G,DC=corp', 'Team (EU)']) {
      const rule = `{name: r, deny: ['group:${group.normalize('NFD')}'], leaves: ['*'], nodes: [db]}`;
      const policy = distributed(`rules: [${ALLOW_ALL}, ${rule}]`);
      assert.deepEqual([allows(policy, 22, 'cy', [group]), allows(policy, 22, 'cy')], [false, true], group);
    }
    assert.match(problemsOf('admins: [group:CN=Ops,OU=G]'), /quote a name that contains commas/);
  });

  it('may be e-mail addresses', () => {
    const policy = distributed(`groups: {out: [first+tag@example.com]}
rules: [${ALLOW_ALL}, {name: r, deny: [group:out, Sean.O'Brien@example.com], leaves: ['*'], nodes: [db]}]`);
    assert.equal(allows(policy, 22, "sean.o'brien@example.com"), false);
    assert.equal(allows(policy, 22, 'first+tag@example.com'), false);
  });

  it('may be OS accounts in logins, but not options or shell syntax', () => {
    const text = (login: string): string =>
      `rules: [{name: r, allow: [a], leaves: [b], nodes: [c], logins: [${JSON.stringify(login)}]}]`;
    for (const login of [
      'x',
      'Administrator',
      'CORP\\bob',
      'CORP+bob',
      'host$',
      'Jane Doe',
      'jürgen',
      'a@corp.example',
    ]) {
      assert.deepEqual(distributed(text(login)).rules[0]?.logins, [login]);
    }
    for (const login of ['', '-oProxyCommand', 'a,b', '$HOME', 'a$b', 'a;b', 'a`b`', 'a"b', 'a\nb', 'a ', '*']) {
      assert.match(problemsOf(text(login)), /invalid login name/, login);
    }
  });

  it('must be quoted if they start with *', () => {
    assert.match(problemsOf('rules:\n  - name: a\n    allow: [b]\n    leaves: [*]\n    nodes: [c]'), /quote it: '\*'/);
    assert.match(problemsOf('rules: [{name: a, allow: [b], leaves: [*-prod], nodes: [c]}]'), /quote it: '\*-prod'/);
  });
});

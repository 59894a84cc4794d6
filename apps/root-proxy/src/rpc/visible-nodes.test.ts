import assert from 'node:assert/strict';
import { test } from 'node:test';
import { encodeDistributedPolicy, readPolicy } from '@xylem/policy';
import { DialAuthorizer } from '@xylem/proxy/auth/authorizer';
import { registry } from '@xylem/wire/registry';
import { VisibleNodes } from './visible-nodes.ts';

test('the notice of an incomplete list does not reveal a hidden site', () => {
  const list = { leaves: [], absent: [{ leaf: 'berlin', nodes: [] }], omission: 'root proxy p2 did not respond' };
  const findOmission = (mayAudit: boolean, leaf: string) =>
    new VisibleNodes({ mayAudit: () => mayAudit, suspension() {} }, 'alice').list(list, leaf).omission;
  assert.deepEqual(
    [findOmission(true, 'berlin'), findOmission(false, ''), findOmission(false, 'berlin')],
    [list.omission, list.omission, undefined],
  );
});

test('while the store is held, denials and lists name the rollback, except to an admitted administrator', () => {
  const authorizer = new DialAuthorizer(assert.fail);
  const rules = encodeDistributedPolicy(
    readPolicy("{ admins: [ada], rules: [{ name: all, allow: [ada], leaves: ['*'], nodes: [web] }] }").policy,
  );
  for (const [isRolledBack, user, node, denial, omission] of [
    [true, 'bob', 'web', /^the store was rolled back/, /^the store was rolled back/],
    [true, 'ada', 'web', /^none/, /^none/],
    [true, 'ada', 'db', /^no rule of the policy/, /^none/],
    [undefined, 'bob', 'web', /^no rule of the policy/, /^none/],
  ] as const) {
    authorizer.update(registry.Security.fromPartial({ rules, policyVersion: 1n, isRolledBack }));
    assert.match(authorizer.denial({ user, leaf: 'berlin', node, port: 22 }) ?? 'none', denial);
    assert.match(new VisibleNodes(authorizer, user).list({ leaves: [], absent: [] }).omission ?? 'none', omission);
  }
});

test("a spare's status does not name the hidden machine that holds the claim", () => {
  const pool = { entries: [{ proxy: 'p1', state: 'standby', why: 'the claim is held by agent hidden' }] };
  const tunnels = [
    { agent: 'hidden', nodes: [{ name: 'vault', ports: [22] }] },
    { agent: 'spare', nodes: [{ name: 'web', ports: [22] }], pool },
  ];
  const show = (mayAudit: boolean): string => {
    const visible = new VisibleNodes({ mayAudit: () => mayAudit, mayList: ({ node }) => node === 'web' }, 'sam');
    return JSON.stringify(visible.status({ proxies: [{ tunnels }], absent: [] }));
  };
  assert.match(show(true), /held by agent hidden/);
  assert.match(show(false), /"standby"/);
  assert.doesNotMatch(show(false), /hidden/);
});

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readPolicy } from '@xylem/policy';
import { parse } from 'yaml';
import { RestoredStore } from './restored-store.ts';
import type { OmittedChange } from './restored-store.ts';
import { addStandIns } from './stand-ins.ts';

const item = { text: 'omitted', command: 'repeat' };
const joins = (user: string): OmittedChange => ({ kind: 'group', group: 'g', user, kept: ['kept'], ...item });
const gets = (leaf: string, key = 'env'): OmittedChange => ({ kind: 'label', leaf, key, value: 'x', ...item });
const DB = "sites: ['b*'], nodes: [db]";

/** The rules of a policy, the omitted changes, and the rules that are added. */
const CASES: Record<string, readonly [rules: string[], changes: OmittedChange[], added: string[]]> = {
  'the restrictions of a group apply to those who joined it': [
    [`allow: [group:g], ${DB}`, `deny: [group:g, cid], ${DB}, until: 2030-01-01`, `deny: [group:h], ${DB}`],
    [joins('ann'), joins('bob')],
    [`deny: [ann, bob], ${DB}, until: 2030-01-01`],
  ],
  "a group's second factor is not evaded through another rule": [
    [`allow: [group:g], ${DB}, mfa: 10m, logins: [root]`, `allow: [group:kept], ${DB}`],
    [joins('ann')],
    [`deny: [ann], ${DB}`],
  ],
  'a second factor for Kubernetes is not evaded either': [
    ['allow: [group:g], sites: [b], kubernetesGroups: [dev], mfa: 10m', `allow: [everyone], ${DB}`],
    [joins('ann')],
    ["deny: [ann], sites: [b], nodes: ['*']"],
  ],
  'a user without other access needs no rule': [[`allow: [group:g], ${DB}, mfa: 10m`], [joins('ann')], []],
  'the restrictions of a label apply to the sites in their scope that got it': [
    ["record: [everyone], leaves: ['b*'], labels: { env: x, team: a }", 'deny: [bob], labels: { env: y }'],
    [gets('berlin'), gets('bonn'), gets('paris')],
    ["record: [everyone], sites: [berlin, bonn], nodes: ['*'], labels: { team: a }"],
  ],
  'a rule that needs two omitted labels needs neither': [
    ['deny: [bob], labels: { env: x, team: x }'],
    [gets('berlin'), gets('berlin', 'team')],
    ["deny: [bob], sites: [berlin], nodes: ['*']"],
  ],
  'a rule that needs an omitted group and an omitted label needs neither': [
    ['deny: [group:g], labels: { env: x }'],
    [gets('berlin'), joins('ann')],
    [
      "deny: [ann], nodes: ['*'], labels: { env: x }",
      "deny: [group:g], sites: [berlin], nodes: ['*']",
      "deny: [ann], sites: [berlin], nodes: ['*']",
    ],
  ],
  "nor is such a rule's second factor evaded": [
    ['allow: [group:g], labels: { env: x }, mfa: 10m', `allow: [everyone], ${DB}`],
    [joins('ann'), gets('berlin')],
    [
      "deny: [ann], nodes: ['*'], labels: { env: x }",
      "deny: [group:g], sites: [berlin], nodes: ['*']",
      "deny: [ann], sites: [berlin], nodes: ['*']",
    ],
  ],
  "a label's second factor is not evaded through another rule": [
    ['allow: [bob], labels: { env: x }, mfa: 10m', `allow: [everyone], ${DB}`],
    [gets('berlin'), gets('paris')],
    ["deny: [bob], sites: [berlin], nodes: ['*']"],
  ],
};

function addTo(yaml: string, changes: readonly OmittedChange[]) {
  const store = new RestoredStore({ records: [], createdAtMs: 0 }, 0);
  store.standIns.push(...changes);
  const text = addStandIns(store, yaml);
  const outcome = readPolicy(text);
  assert.deepEqual(outcome.ok ? [] : outcome.problems, []);
  assert.equal(store.lost.length, changes.length);
  return { ...parse(text), lost: store.lost };
}

const formatRules = (rules: readonly string[], prefix: string): string =>
  `rules: [${rules.map((rule, index) => `{ name: ${prefix}${index + 1}, ${rule} }`).join(', ')}]\n`;

for (const [name, [rules, changes, added]] of Object.entries(CASES))
  test(name, () => {
    const result = addTo(formatRules(rules, 'r'), changes).rules.slice(rules.length);
    assert.deepEqual(result, parse(formatRules(added, 'restore-')).rules);
  });

test('added rules get unused names and lists of a valid length, and the report names them', () => {
  const yaml = `requireMfa: [group:g]\n${formatRules([`deny: [group:g], ${DB}`], 'restore-')}`;
  const users = Array.from({ length: 300 }, (_, index) => `u${index}`);
  const { rules, requireMfa, lost } = addTo(yaml, users.map(joins));
  assert.deepEqual([...rules[1].deny, ...rules[2].deny], users);
  assert.deepEqual(requireMfa, ['group:g', ...users]);
  assert.match(lost.at(-1).text, /rule restore-3\b.*requireMfa$/);
});

/** No user gains access through a restore. With the log of an earlier release, an undecided entry may name them instead. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { RegistryRequestError } from '@xylem/operations/errors';
import * as fc from 'fast-check';
import { chainLine, findAuditLogs } from '@xylem/audit';
import { POLICY_KEY, userKey } from '@xylem/pki';
import { evaluatePolicy, isAdmin, readPolicy } from '@xylem/policy';
import { AdminService } from '@xylem/wire/admin';
import { decodeLabelRecord, labelsKey } from '../../store/records/label-record.ts';
import { decodePolicyRecord } from '../../store/records/policy-record.ts';
import { UnconfirmedGroups, withUnconfirmedGroups } from '../../access/policy/unconfirmed-groups.ts';
import { PASSWORD, downgradeAuditLog, openRestoreBench } from '../../testing/restore-bench.ts';
import { connectScim } from '../../testing/scim-bench.ts';
import { STORES } from '../../testing/world.ts';
import { decodeUser, getUserGroups, hasUsablePassword } from '../../store/records/user-record.ts';
import type { Backup } from '../archive.ts';
import { prepareBackup } from './replay.ts';

const NAMED_GROUPS = ['ops', 'readers', 'readers,ops', 'ops,readers', 'suspended', 'Équipe "Süd", 東京'];
/** Together they exceed what the text of an event holds, and they sort before the others. */
const DIRECTORY = [1, 2, 3, 4, 5].map((n) => `CN=Team ${n},OU=Groups,DC=corp,DC=example,DC=com`);
const LONG_LABEL = `a=${'x'.repeat(256)}`;
const NODES = ['web', 'db'];

const anyUser = fc.constantFrom('local', 'sso');
const anyGroup = fc.constantFrom(...NAMED_GROUPS);
const anyGroups = fc
  .tuple(fc.subarray(NAMED_GROUPS, { maxLength: 3 }), fc.constantFrom([], DIRECTORY))
  .map((lists) => lists.flat());
const subject = anyGroup.map((name) => `group:${name}`);
const rule = fc
  .tuple(
    fc.constantFrom('allow', 'deny'),
    fc.oneof({ weight: 4, arbitrary: subject }, fc.constant('everyone')),
    fc.constantFrom({}, { nodes: ['db'] }, { labels: { env: 'prod' } }, { labels: { env: 'dev' } }),
  )
  .map(([effect, who, where]) => ({ [effect]: [who], ...where }));
const formatPolicy = (rules: readonly object[], admin = 'group:ops'): string => {
  const all = [{ allow: ['everyone'], nodes: ['web'] }, ...rules];
  return JSON.stringify({
    admins: [admin],
    rules: all.map((each, n) => ({ name: `r${n}`, leaves: ['*'], nodes: ['*'], ...each })),
  });
};
const anyPolicy = fc
  .tuple(fc.array(rule, { minLength: 3, maxLength: 6 }), subject)
  .map(([rules, admin]) => formatPolicy(rules, admin));
const step = (kind: string, fields: object, weight = 1) => ({
  weight,
  arbitrary: fc.record({ kind: fc.constant(kind), ...fields }, { noNullPrototype: true }),
});
const label = {
  node: fc.constantFrom('', ...NODES),
  env: fc.constantFrom('prod', 'dev', undefined),
  isLong: fc.boolean(),
};
const change = fc.oneof(
  step('assign', { user: anyUser, groups: anyGroups, logins: fc.subarray(['root', 'dépôt']) }, 4),
  step('signOn', { groups: anyGroups }, 3),
  step('label', label, 3),
  step('disable', { user: anyUser, disabled: fc.boolean() }),
  step('password', { user: anyUser }),
  step('remove', { user: anyUser }),
  step('scimGroup', { group: anyGroup }),
  step('scimActive', { active: fc.boolean() }),
  step('policy', { policy: anyPolicy }),
);
const scenario = fc.record({
  policy: anyPolicy,
  groups: fc.tuple(anyGroups, anyGroups),
  before: fc.array(change, { maxLength: 3 }),
  after: fc.array(change, { minLength: 1, maxLength: 5 }),
});

const SUSPENDED = { deny: ['group:suspended'] };
const PROD = { labels: { env: 'prod' } };
const suspend = { kind: 'assign', user: 'local', groups: [...DIRECTORY, 'suspended'] };
const relabel = (node: string, env?: string) => ({ kind: 'label', node, env, isLong: true });
/** Scenarios that every run includes: the rules, and the steps before and after the backup. */
const EXAMPLES = [
  [[SUSPENDED], [], [suspend, { kind: 'signOn', groups: ['suspended'] }]],
  [[], [{ ...suspend, groups: ['ops', 'readers,ops'] }], [{ ...suspend, groups: ['readers,ops'] }]],
  [[], [], [{ kind: 'policy', policy: formatPolicy([SUSPENDED]) }, suspend]],
  [[{ allow: ['everyone'], ...PROD }], [relabel('db', 'prod')], [relabel('', 'prod'), relabel('')]],
  [
    [
      { allow: ['group:ops'], ...PROD },
      { deny: ['everyone'], ...PROD },
    ],
    [],
    [relabel('', 'prod')],
  ],
  [
    [
      { allow: ['group:suspended'], ...PROD },
      { ...SUSPENDED, ...PROD },
    ],
    [],
    [suspend, relabel('', 'prod')],
  ],
].map(([rules, before, after]) => [{ policy: formatPolicy(rules), groups: [[], []], before, after }]);

/** Lists all that a user has in a store. It shares no code with the replay. */
function listAccess({ records }: Backup, name: string, leaf: string): readonly string[] {
  const read = (key: string): string => records.find((each) => each.key === key)?.value ?? '';
  const record = decodeUser(read(userKey(name)));
  if (record === undefined || record.disabled) return [];
  const stored = readPolicy(decodePolicyRecord(read(POLICY_KEY)).yaml).policy;
  const site = decodeLabelRecord(read(labelsKey(leaf)));
  const policy = { ...withUnconfirmedGroups(stored), siteLabels: new Map(site && [[leaf, site]]) };
  const nowMs = Date.now();
  const groups = [...getUserGroups(record, nowMs), ...new UnconfirmedGroups(stored).of(record, nowMs)];
  return [
    ...NODES.filter((node) => evaluatePolicy(policy, { user: name, groups, leaf, node, port: 22, nowMs }).allowed),
    ...(isAdmin(policy, name, groups) ? ['admin'] : []),
    ...(hasUsablePassword(record) ? [`password ${record.password.hash}`] : []),
    ...(record.logins ?? []),
  ];
}

/** Starts one registry for all scenarios, each of which has users and a site of its own. */
async function openDeployment(t: TestContext) {
  const { r1, logs } = await openRestoreBench(t, STORES[0]);
  const { users, policies } = r1.registry.services;
  const scim = await connectScim(t, r1);
  const people = new Map<string, string>();
  const findPerson = async (userName: string): Promise<string> => {
    if (!people.has(userName)) people.set(userName, await scim.create('/Users', { userName }));
    return people.get(userName);
  };
  const put = (name: string, fields: object) => users.put({ name, replace: true, ...fields }, 'user/root');
  const actions = {
    assign: (id, { user, groups, logins }) => put(user + id, { groups, logins }),
    disable: (id, { user, disabled }) => put(user + id, { disabled }),
    password: (id, { user }) => put(user + id, { password: PASSWORD }),
    remove: (id, { user }) => users.remove(user + id, 'user/root'),
    signOn: (id, { groups }) => users.recordExternal({ user: `sso${id}`, issuer: 'https://id', subject: 's', groups }),
    label: (id, { node, env, isLong }) => {
      const set = [...(env ? [`env=${env}`] : []), ...(isLong ? [LONG_LABEL] : [])];
      return r1.call(AdminService.updateLabels, { leaf: `site${id}`, node, set, remove: env ? [] : ['env'] });
    },
    async scimGroup(id, { group }) {
      const members = [{ value: (await findPerson(`sso${id}`)).split('/')[2] }];
      await scim.send('DELETE', await scim.create('/Groups', { displayName: group, members }));
    },
    scimActive: async (id, { active }) => scim.setActive(await findPerson(`sso${id}`), active),
    async policy(_id, { policy: yaml }) {
      assert.equal((await policies.set(yaml, (await policies.get()).version, 'user/root')).kind, 'set');
    },
  };
  const run = async (id: number, steps): Promise<void> => {
    for (const each of steps) {
      await actions[each.kind](id, each).catch((error: unknown) => {
        // The registry refuses some steps, such as the sign-on of a disabled user or a label that a node inherits.
        if (!(error instanceof RegistryRequestError || /inherits|cannot have/.test(String(error)))) throw error;
      });
    }
  };
  let offset = 0;
  /** Returns logs of the events since the last call, with and without their `change`. */
  const cutLogs = (): readonly string[] => {
    const [text, paths] = [readFileSync(join(logs, 'r1.audit'), 'utf8'), [join(logs, 'new'), join(logs, 'old')]];
    let last = { text: '', head: { sequence: 0, chain: '0'.repeat(64) } };
    const lines = text.slice(offset).matchAll(/^(.*),"sequence":.*$/gm);
    writeFileSync(
      paths[0],
      [...lines].map(([, json]) => `${(last = chainLine(last.head, `${json}}`)).text}\n`).join(''),
    );
    // The scenarios skip the login that follows a sign-on, which is all that a log without changes has of it.
    writeFileSync(paths[1], readFileSync(paths[0], 'utf8').replaceAll('"user.signed-on"', '"user.login"'));
    downgradeAuditLog(paths[1], paths[1]);
    offset = text.length;
    return paths;
  };
  return { run, cutLogs, takeBackup: () => r1.takeBackup() };
}

test('no user gains access through a restore, unless it has a log without changes and names them', async (t) => {
  const { run, takeBackup, cutLogs } = await openDeployment(t);
  let id = 0;
  const property = fc.property(scenario, async ({ policy, groups, before, after }) => {
    id += 1;
    await run(id, [
      { kind: 'policy', policy },
      { kind: 'password', user: 'local' },
      { kind: 'assign', user: 'local', groups: groups[0] },
      { kind: 'signOn', groups: groups[1] },
      ...before,
    ]);
    const backup = await takeBackup();
    await run(id, after);
    const latest = await takeBackup();
    const [log, oldLog] = cutLogs();
    for (const path of [log, oldLog]) {
      let restored = await prepareBackup(backup, await findAuditLogs([path]));
      if (path === oldLog && after.some(({ kind }) => kind === 'policy')) {
        assert.match(restored.unprovenPolicy.cause, /has no valid signature/);
        const yaml = after.findLast(({ kind }) => kind === 'policy').policy;
        restored = await prepareBackup(backup, await findAuditLogs([path]), { path: 'latest.yaml', yaml });
      }
      assert.equal(restored.unprovenPolicy, undefined);
      const { gaps, undecided } = restored.report;
      assert.deepEqual(gaps, []);
      const named = undecided.flatMap(({ text }) => text.match(/user\/\w+/g) ?? []);
      for (const name of [`local${id}`, `sso${id}`].filter((each) => !named.includes(`user/${each}`))) {
        const had = listAccess(latest, name, `site${id}`);
        const gained = listAccess(restored, name, `site${id}`).filter((each) => !had.includes(each));
        assert.deepEqual(gained, [], `${name} gained ${gained.join()} with ${path}`);
      }
      if (path === log) assert.deepEqual(undecided, []);
    }
  });
  await fc.assert(property, { numRuns: 40, examples: EXAMPLES });
});

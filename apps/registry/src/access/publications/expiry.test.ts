import assert from 'node:assert/strict';
import { test } from 'node:test';
import { USERS_PREFIX } from '@xylem/pki';
import { eventually } from '@xylem/testkit/eventually';
import { addPublication, describeKeyChange } from '../../accounts/users/publication-keys.ts';
import { listChanges, listStoredValues, openResourceBench } from '../../testing/resource-bench.ts';
import { embedded } from '../../testing/world.ts';
import { encodePublications } from './wire.ts';

const base = { at: 'demo.example', leaf: 'home', node: 'web', port: 80, sinceMs: 1 };
const keys = [{ name: 'k', hash: 'a'.repeat(64), sinceMs: 1, expiresAtMs: Infinity }];
const [SOON, LATER] = [Date.now() + 3_600_000, Date.now() + 7_200_000];

test('publishing again keeps the end unless it sets another, and inherits nothing from an expired publication', () => {
  const cases = [
    [{ untilMs: SOON }, {}, { untilMs: SOON }],
    [{ untilMs: SOON }, { untilMs: LATER }, { untilMs: LATER }],
    [{ untilMs: SOON }, { keys }, { keys, untilMs: SOON }],
    [{ keys }, { untilMs: SOON }, { keys, untilMs: SOON }],
    [{ keys, untilMs: 2 }, {}, {}],
  ];
  for (const [earlier, wanted, expected] of cases)
    assert.deepEqual(addPublication([{ ...base, ...earlier }], { ...base, ...wanted }), [{ ...base, ...expected }]);
});

test('a new end is audited as a change of the publication, so that a restore does not bring back the old one', () => {
  const { details } = describeKeyChange({ ...base, keys }, { ...base, keys, untilMs: 1_000 });
  assert.deepEqual(details, { until: '1970-01-01T00:00:01Z' });
});

test('root proxies get an expiring publication only in the list that 0.8 ignores', () => {
  const all = [{}, { keys }, { passthrough: true }, { sources: ['192.0.2.0/24'] }];
  const { expiringPublications, ...others } = encodePublications(all.map((one) => ({ ...base, ...one, untilMs: 5 })));
  assert.deepEqual(Object.values(others).flat(), []);
  assert.deepEqual(
    expiringPublications.map((one) => [one.untilMs, one.keys.length]),
    [
      [5, 0],
      [5, 1],
      [5, 0],
      [5, 0],
    ],
  );
});

test('apply sets, keeps and removes an end, and does not revive a publication', async (t) => {
  const store = await embedded(t);
  const bench = await openResourceBench(t, store);
  const files = (until = '') =>
    `kind: User\nname: alice\n---\nkind: Publication\nname: 20000\nuser: alice\nto: web.home:80\n${until && `until: ${until}`}\n`;
  const count = async () => {
    const { published, expiringPublications = [] } = JSON.parse((await listStoredValues(store, USERS_PREFIX))[0]);
    return [published.length, expiringPublications.length].join();
  };
  await bench.apply(files('2999-01-01'));
  assert.equal(await count(), '0,1');
  for (const until of ['2999-01-01', '']) assert.deepEqual(listChanges(await bench.diff(files(until))), []);
  await bench.apply(files('never'));
  assert.equal(await count(), '1,0');
  await bench.apply(files('2020-01-01'));
  await eventually(async () => (await count()) === '0,0');
  const plan = await bench.diff(files('2020-01-01'));
  assert.deepEqual(listChanges(plan), []);
  assert.match(plan.warnings.join(), /20000 is not published, because it ended at 2020/);
  assert.match((await bench.diff(files('soon'))).problems[0].message, /invalid time "soon".*or never/);
});

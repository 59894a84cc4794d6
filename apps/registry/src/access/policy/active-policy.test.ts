import assert from 'node:assert/strict';
import { test } from 'node:test';
import { POLICY_KEY, USERS_PREFIX } from '@xylem/pki';
import { APPLY_PROGRESS_KEY } from '../../store/records/apply-records.ts';
import { StoreMirror } from '../../store/mirror.ts';
import { listStoredValues, openResourceBench } from '../../testing/resource-bench.ts';
import { embedded } from '../../testing/world.ts';
import { ActivePolicy } from './active-policy.ts';

for (const delivery of ['separately', 'together']) {
  test(`a large apply does not hold back the change just before it, delivered ${delivery}`, async (t) => {
    const store = await embedded(t);
    await (await openResourceBench(t, store)).putUser('dana');
    const record = JSON.parse((await listStoredValues(store, USERS_PREFIX))[0]);
    const mirror = new StoreMirror({ list: () => assert.fail(), openWatch: () => undefined, onLost: () => undefined });
    mirror.throttleWhile(APPLY_PROGRESS_KEY);
    const policy = new ActivePolicy(mirror, { onUnreadable: (detail) => assert.fail(detail), now: Date.now });
    t.after(() => [policy, mirror].forEach((each) => each.close()));

    let revision = 0n;
    const put = (key, value) => ({ type: 'put', kv: { key, value, modRevision: (revision += 1n) } });
    const setGroup = (group) => put(`${USERS_PREFIX}dana`, JSON.stringify({ ...record, groups: [group] }));
    const deliver = (...events) =>
      mirror.handleWatchEvent({ type: 'watchAdvanced', watch: 0, revision: events.at(-1).kv.modRevision, events });
    deliver(setGroup('admins'));
    const events = [setGroup('before'), put(APPLY_PROGRESS_KEY, '{}'), setGroup('during')];
    if (delivery === 'together') deliver(...events);
    else for (const event of events) deliver(event);
    policy.refresh();
    assert.deepEqual(policy.getUserGroups('dana'), ['before']);
  });
}

test('requests see the same policy object until the policy changes, so that what is cached for it is found', (t) => {
  const mirror = new StoreMirror({ list: () => assert.fail(), openWatch: () => undefined, onLost: () => undefined });
  const active = new ActivePolicy(mirror, { onUnreadable: (detail) => assert.fail(detail), now: Date.now });
  t.after(() => [active, mirror].forEach((each) => each.close()));
  const before = active.requestContext.policy;
  active.refresh();
  assert.equal(active.requestContext.policy, before);

  const value = JSON.stringify({
    version: 1,
    yaml: 'admins: [dana]\nrules: []',
    setBy: 'test',
    setAtMs: 1,
    text: '0'.repeat(32),
    history: [],
  });
  const events = [{ type: 'put', kv: { key: POLICY_KEY, value, modRevision: 1n } }];
  mirror.handleWatchEvent({ type: 'watchAdvanced', watch: 0, revision: 1n, events });
  active.refresh();
  assert.deepEqual(active.requestContext.policy.admins, [{ kind: 'user', user: 'dana' }]);
});

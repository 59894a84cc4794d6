import assert from 'node:assert/strict';
import { test } from 'node:test';
import { userKey } from '@xylem/pki';
import { SCIM_BLOCK, SCIM_LASTING_BLOCK } from '../accounts/scim/records.ts';
import { openResourceBench } from '../testing/resource-bench.ts';
import { PASSWORD, changeRecords, readAsOldRegistry } from '../testing/user-bench.ts';
import { embedded } from '../testing/world.ts';

const BOB = 'kind: User\nname: bob\n';

for (const changedBy of [SCIM_BLOCK, SCIM_LASTING_BLOCK]) {
  test(`deleting an exported "disabled: true" does not enable a user disabled by ${changedBy}`, async (t) => {
    const store = await embedded(t);
    const bench = await openResourceBench(t, store);
    const isDisabledAfter = async (text: string): Promise<boolean | undefined> => {
      await bench.apply(text);
      return (await bench.findUser('bob'))?.disabled;
    };
    await bench.putUser('bob', { password: PASSWORD, disabled: true });
    await changeRecords(store, { [userKey('bob')]: { ...(await readAsOldRegistry(store, 'bob')), changedBy } });

    assert.equal(await isDisabledAfter(`${BOB}disabled: true\n`), true);
    assert.equal(await isDisabledAfter(`${BOB}disabled: true\ngroups: [dev]\n`), true);
    assert.equal(await isDisabledAfter(BOB), true);
    assert.equal(await isDisabledAfter(`${BOB}groups: [ops]\n`), true);
    assert.equal(await isDisabledAfter(`${BOB}disabled: false\n`), true);
  });
}

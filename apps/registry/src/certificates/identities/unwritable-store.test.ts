import assert from 'node:assert/strict';
import { test } from 'node:test';
import { renewIdentity } from '@xylem/api';
import type { StoreFailure } from '@xylem/store/types';
import { enrol, getEnrolmentAddresses, makeToken } from '../../testing/enrolment.ts';
import { embedded, startRegistryWithCa } from '../../testing/world.ts';

const IDENTITY = 'leaf/berlin/agent/a1';

for (const [cause, revoked, expected] of [
  ['no-space', 'never', /^renewed$/],
  ['no-space', 'before', /revoked/],
  ['no-space', 'during the renewal', /revoked/],
  ['refused', 'never', /unavailable/],
] satisfies [StoreFailure, string, RegExp][])
  test(`if writes fail with ${cause}, an identity that is revoked ${revoked} gets ${expected.source}`, async (t) => {
    const records = await embedded(t);
    let beforeRefusal: (() => unknown) | undefined;
    const connect: typeof records.connect = (options) => {
      const client = records.connect(options);
      const run = client.run.bind(client);
      client.run = async (operation, timeoutMs) => {
        const steps = operation.type === 'txn' ? operation.success : [];
        const hook = steps.some(({ type, key }) => type === 'put' && key.endsWith(IDENTITY)) && beforeRefusal;
        if (!hook) return run(operation, timeoutMs);
        beforeRefusal = undefined;
        await hook();
        beforeRefusal = hook;
        return { status: 'failed', cause, detail: 'full' };
      };
      return client;
    };
    const registry = await startRegistryWithCa(t, 'r1', { ...records, connect });
    const revoke = () => registry.services.identities.revoke(IDENTITY, 'stolen', 'user/admin@r1');
    const { directory } = await enrol(t, registry, await makeToken(registry));
    const renew = () => renewIdentity(directory, getEnrolmentAddresses(registry)).then(() => 'renewed', String);
    if (revoked === 'before') await revoke();
    beforeRefusal = revoked === 'during the renewal' ? revoke : () => undefined;
    assert.match(await renew(), expected);
  });

import assert from 'node:assert/strict';
import { EventEmitter, once } from 'node:events';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { EVERY_LEAF } from '../auth/leaf-policy-changes.ts';
import type { RegistryChannel } from '../registry/registry-channel.ts';
import { LeafPolicyFeed } from './leaf-policies.ts';
import type { Tunnel } from './tunnel.ts';

/** Changes the policy while a site's only agent restarts, and returns the first policy that its next tunnel gets. */
async function firstPolicyAfterChange(t: TestContext, renew: () => Promise<string>): Promise<string> {
  let sign = (): Promise<string> => Promise.resolve('old');
  const unary = async () => ({ statement: await sign(), validMs: 900_000 });
  const feed = new LeafPolicyFeed({ unary } as unknown as RegistryChannel, () => undefined);
  const keepAlive = setInterval(() => undefined, 1_000);
  t.after(() => [feed.close(), clearInterval(keepAlive)]);
  const attachOnce = async (): Promise<string> => {
    const sent = new EventEmitter();
    const tunnel = { hello: { leaf: 'berlin' }, send: ({ value }) => sent.emit('policy', value) } as unknown as Tunnel;
    const first = once(sent, 'policy');
    feed.add(tunnel);
    const [{ statement }] = await first;
    feed.remove(tunnel);
    return statement;
  };
  assert.equal(await attachOnce(), 'old');
  sign = renew;
  feed.renewAll(EVERY_LEAF);
  return attachOnce();
}

test('an agent that was away during a change gets the new policy first', async (t) => {
  assert.equal(await firstPolicyAfterChange(t, () => Promise.resolve('new')), 'new');
});

test('it gets the cached policy if the registry does not respond', async (t) => {
  assert.equal(await firstPolicyAfterChange(t, () => Promise.withResolvers<string>().promise), 'old');
});

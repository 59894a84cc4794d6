import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { registerHooks } from 'node:module';
import { join } from 'node:path';
import { test } from 'node:test';

const DATABASE_CODE =
  /\/libs\/features\/databases\/(?!src\/agent\/(?:feature|gateway)\.ts)|\/node_modules\/(?:pg|mysql2)\b/;
const OTHER_FEATURES = [
  /\/node_modules\/(?:ssh2|@opentelemetry\/sdk|age-encryption)/,
  /\/leaf-agent\/src\/upgrade\//,
  /\/libs\/features\/service-discovery\/(?!src\/agent\/feature\.ts)/,
  /\/libs\/features\/recordings\//,
  /\/libs\/features\/kubectl\/(?!src\/agent\/(?:feature|gateway)\.ts)/,
  /\/libs\/features\/ssh\/(?!src\/agent\/(?:accounts\/|(?:feature|dial|host-keys|ssh-probe|recording\/gateway)\.ts))/,
];

test('an agent loads no optional feature, and database code only once it has a database, and only for its protocol', async (t) => {
  const loaded: string[] = [];
  const hooks = registerHooks({
    resolve: (name, context, next) => {
      const resolved = next(name, context);
      if ([DATABASE_CODE, ...OTHER_FEATURES].some((pattern) => pattern.test(resolved.url))) loaded.push(resolved.url);
      return resolved;
    },
  });
  const { startTestAgent } = await import('@xylem/leaf-agent/testing/agent');
  const { makeIdentity, startScriptedRoot } = await import('@xylem/leaf-agent/testing/root');
  const { databaseSchema, toDatabaseNode } = await import('@xylem/agent/config-keys/databases');
  const identity = await makeIdentity('berlin', 'a1');
  const root = await startScriptedRoot(identity.authority);
  const { agent, log } = await startTestAgent({ identity, rootPort: root.port });
  t.after(async () => {
    hooks.deregister();
    await agent.stop();
    await root.close();
    identity.remove();
  });
  const tunnel = await root.attached();
  tunnel.accept();
  tunnel.send({ $case: 'claimRecorded', value: { token: 12n, incarnation: 7n } });
  await log.has({ event: 'claim.recorded' });
  assert.deepEqual(loaded, []);

  const passwordFile = join(identity.directory, 'password');
  writeFileSync(passwordFile, 'secret', { mode: 0o600 });
  const address = `unix:${identity.directory}/absent`;
  const entry = databaseSchema.parse({ name: 'orders', protocol: 'postgres', address, user: 'admin', passwordFile });
  agent.reconfigure({ kind: 'loaded', config: { nodes: [toDatabaseNode(entry)], networks: [] } });
  await log.has({ event: 'database.failed', node: 'orders' });
  assert.match(loaded.join(), /postgres\/engine/);
  assert.doesNotMatch(loaded.join(), /mysql2|mysql\/engine/);
});

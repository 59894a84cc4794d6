import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';

import { bundleProgram } from './bundle.ts';

/** Each MB of loaded code costs every agent several MB of memory. Import a new feature on demand instead of raising this. */
const MAX_BYTES = 3_800_000;
/** Text that occurs only in the code of each feature. */
const OPTIONAL = {
  ssh2: 'CHANNEL_OPEN_CONFIRMATION',
  MySQL: 'caching_sha2_password',
  PostgreSQL: 'SCRAM-SHA-256',
  buckets: 'AWS4-HMAC-SHA256',
  'service discovery': 'ServiceDiscovery = class',
  upgrades: 'AgentUpgrader = class',
  supervisor: 'AgentSupervisor = class',
  registry: 'RegistryCore = class',
};

test('the code that every agent loads is small, and includes no optional feature', async () => {
  const program = await bundleProgram(join(import.meta.dirname, '../..'));
  const chunks = [...program.values()];
  const loaded = new Set(chunks.filter((text) => /function (?:startNamedAgent|resumeSupervisor)\(/.test(text)));
  assert.equal(loaded.size, 2);
  for (const text of loaded)
    for (const [, name] of text.matchAll(/^(?:var \w+ = )?require\("\.\/(.*)"\);$/gm)) loaded.add(program.get(name));
  const [code, all] = [[...loaded].join(''), chunks.join('')];
  assert.ok(code.includes('ResumableConnections = class'));
  for (const [feature, text] of Object.entries(OPTIONAL))
    assert.deepEqual([feature, all.includes(text), code.includes(text)], [feature, true, false]);
  assert.ok(!code.includes('Eingabe'), "zod's locales are loaded; write `import * as z from 'zod'`");
  assert.ok(code.length < MAX_BYTES, `${code.length} bytes`);
});

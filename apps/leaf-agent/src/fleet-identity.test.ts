import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import type { AgentConfig } from '@xylem/agent/config';
import { resolveFleetIdentity } from './fleet-identity.ts';

test('tells an unreadable token file from a missing one, and from one without a fleet token', async (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'xylem-fleet-'));
  t.after(() => rmSync(dir, { recursive: true }));
  // Unlike a mode, a loop also stops root.
  symlinkSync('loop', join(dir, 'loop'));
  writeFileSync(join(dir, 'text'), 'text', { mode: 0o600 });
  const deps = { addresses: async () => [], log: { info: t.mock.fn(), warn: t.mock.fn() } };
  for (const [name, message] of [
    ['loop', /loop: cannot be read: .*symbolic links/],
    ['missing', /missing does not exist; /],
    ['text', /text does not contain a fleet token; /],
  ] as const) {
    const config = { leaf: '', agent: '', identity: { dir, tokenFile: join(dir, name) } } as AgentConfig;
    await assert.rejects(resolveFleetIdentity(config, deps), message);
  }
});

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { WEB_CERTIFICATE_PREFIX } from '@xylem/trust/pki';
import { openRegistryStore } from '../state/registry-store.ts';
import { embedded } from '../testing/world.ts';
import { AcmeManager } from './acme-certificates.ts';
import type { AcmeEvent } from './acme-certificates.ts';

const DAY_MS = 24 * 3_600_000;

test('A50: published host names cannot use up the weekly certificate quota reserved for renewals', async (t) => {
  const store = openRegistryStore(await embedded(t), () => undefined);
  t.after(() => store.close());
  const names = ['root.example'];
  const times = { notBeforeMs: Date.now() - DAY_MS, notAfterMs: Date.now() + 89 * DAY_MS };
  const orderedMs = Array.from({ length: 40 }, (_, hours) => Date.now() - hours * 3_600_000);
  const value = JSON.stringify({ names, cert: '', key: '', ...times, orderedMs });
  const key = `${WEB_CERTIFICATE_PREFIX}current`;
  await store.commit({ compares: [], steps: [{ type: 'put', key, value, lease: 0n }] });
  const news = await new Promise<AcmeEvent>((onEvent) => {
    const certificates = new AcmeManager({
      store,
      directory: 'https://127.0.0.1:1/no-authority',
      contact: 'me@example.org',
      names,
      apps: () => ['new.example'],
      hasRootProxy: () => true,
      onEvent,
    });
    t.after(() => certificates.close());
    certificates.start();
  });
  assert.equal(news.kind, 'failed');
  assert.match(JSON.stringify(news), /40 certificates were ordered in the last week; new host names are deferred/);
});

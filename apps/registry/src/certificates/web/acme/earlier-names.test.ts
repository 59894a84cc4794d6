import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ACME_KEYS } from './records.ts';
import { AcmeRenewer } from './renewer.ts';

test('an earlier name that is still needed is ordered only if it is covered, or has failed since', async () => {
  const apps = Array.from({ length: 30 }, (_, index) => `app${index}.test`);
  for (const [earlier, covered, failed, second, count] of [
    ['old.test', 'old.test', '', 'old.test', 32],
    ['old.test', '', 'old.test', 'old.test', 32],
    ['nas.lan', 'old.test', 'typo.test', 'app0.test', 31],
    ['192.0.2.1', '192.0.2.1', '', '192.0.2.1', 25],
  ]) {
    const certificate = { names: [covered], cert: '', key: '', notBeforeMs: 0, notAfterMs: 0 };
    const failures = [{ name: failed, count: 1, failedAtMs: 0, retryAtMs: 0, detail: '' }];
    const mirror = new Map([
      [ACME_KEYS.certificate, JSON.stringify(certificate)],
      [ACME_KEYS.backoff, JSON.stringify({ failures })],
    ]);
    const options = { store: { mirror }, names: ['new.test'], earlierNames: () => [earlier], apps: () => apps };
    const renewer = new AcmeRenewer(options);
    const wanted = renewer.wantedNames();
    await renewer.close();
    assert.deepEqual([wanted[0], wanted[1], wanted.length], ['new.test', second, count], earlier);
  }
});

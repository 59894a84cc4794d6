import assert from 'node:assert/strict';
import { test } from 'node:test';
import { etcdctl, startEtcd } from '@xylem/testkit';
import { generatePrivateKey, readIdentityDirectory, createCsr, signRequest, verifySignedRequest } from '@xylem/pki';
import { RENEW_PATH } from '@xylem/api';
import { DOMAIN, enrol, makeToken } from '../testing/enrolment.ts';
import { ops } from '../testing/observe.ts';
import { startRegistryWithCa, connectToEtcd } from '../testing/world.ts';

const QUOTA_BYTES = 16 * 1024 * 1024;
const AGENTS = 25;
const RENEWALS = 50_000;

test('an etcd with a quota of 16 MiB survives 50,000 renewals', async (t) => {
  const etcd = await startEtcd({ flags: [`--quota-backend-bytes=${QUOTA_BYTES}`] });
  t.after(() => etcd.dispose());
  const registry = await startRegistryWithCa(t, 'r1', connectToEtcd(etcd.endpoint));
  const { enrolments, keyring } = registry.authority;
  const requests = [createCsr(generatePrivateKey()), createCsr(generatePrivateKey())].map(({ request }) => request);
  const agent = async (name: string): Promise<number> => {
    const { directory } = await enrol(t, registry, await makeToken(registry), { role: 'agent', name });
    const first = verifySignedRequest(
      RENEW_PATH,
      signRequest(RENEW_PATH, readIdentityDirectory(directory).material, ''),
      keyring.issuer.ca,
      DOMAIN,
    );
    assert.ok(first.kind !== 'problem');
    let [shown, generation] = [first, 1];
    // Call the CA directly, because the listener's rate limits would stretch this over hours.
    for (let n = 0; n < RENEWALS / AGENTS; n += 1) {
      const renewed = await enrolments.renew(shown, generation, requests[n % 2] ?? '', '127.0.0.1');
      const { keyFingerprint: key, issuedAtMs, notAfterMs } = renewed.certificate;
      [shown, generation] = [{ ...shown, key, issuedAtMs, notAfterMs }, renewed.generation];
    }
    return generation - 1;
  };
  const counts = await Promise.all(Array.from({ length: AGENTS }, (_, id) => agent(`a${id}`)));
  assert.equal(
    counts.reduce((sum, count) => sum + count),
    RENEWALS,
  );
  assert.equal((await etcdctl(etcd.endpoint, ['alarm', 'list'])).stdout, '');
  const problems = registry.lines.filter((line) => /store\.unwritable|were compacted/.test(line));
  assert.deepEqual(problems, []);
  const sizeBytes = Number(/^xylem_store_size_bytes (\d+)$/m.exec(await ops(registry, '/metrics'))?.[1]);
  t.diagnostic(`etcd has ${sizeBytes} bytes`);
  assert.ok(sizeBytes > 0 && sizeBytes < QUOTA_BYTES);
});

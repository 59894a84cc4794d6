import assert from 'node:assert/strict';
import { test } from 'node:test';
import { admin } from '@xylem/wire/admin';
import { checkAppKeys } from './apps.ts';

for (const [limits, options] of [
  [{}, ''],
  [{ pathPrefix: '/api/hooks' }, ' --path /api/hooks'],
  [{ pathPrefix: '/a&b' }, " --path '/a&b'"],
  [{ sources: ['192.0.2.0/24', '2001:db8::/32'] }, ' --source 192.0.2.0/24 --source 2001:db8::/32'],
  [{ isCertificate: true }, ' --certificate FILE'],
] as const)
  test(`the replacement of an expiring key keeps the limits ${JSON.stringify(limits)}`, async () => {
    const key = { name: 'ci', createdAt: '2020-01-01T00:00:00Z', expiresAt: '2020-04-01T00:00:00Z', ...limits };
    const response = admin.ListAppsResponse.fromPartial({ apps: [{ host: 'git.test', keys: [key] }] });
    const [{ explanation }] = await checkAppKeys(async () => response);
    assert.deepEqual(
      explanation.remedies.map(({ command }) => command),
      [`xylem apps share git.test${options}`, 'xylem apps unshare git.test ci'],
    );
  });

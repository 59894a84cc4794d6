import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { createInitialTrust, createRootCa } from '@xylem/pki';
import { createTempDir } from '../../testing/world.ts';
import { Keyring } from './keyring.ts';
import { OwnIdentity } from './own-identity.ts';

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;

test('certificates issued while the clock was ahead are replaced once the clock is corrected', async (t) => {
  const directory = await createTempDir(t);
  const keyring = new Keyring('xylem.internal', createInitialTrust(await createRootCa('xylem.internal')));
  let off = 0;
  const own = await OwnIdentity.open({
    domain: 'xylem.internal',
    registry: 'r1',
    adminDirectory: join(directory, 'admin'),
    keyring,
    certificateTtlMs: HOUR_MS,
    userTtlMs: 12 * HOUR_MS,
    now: () => Date.now() + off,
  });
  await own.start(1);
  const first = own.tls.current().cert;
  await own.renewIfDue(false);
  assert.equal(own.tls.current().cert, first, 'it is fresh');
  off = DAY_MS;
  await own.renewIfDue(false);
  const ahead = own.tls.current().cert;
  assert.notEqual(ahead, first, 'by that clock it is over');
  off = -DAY_MS;
  await own.renewIfDue(false);
  assert.notEqual(own.tls.current().cert, ahead, 'by that clock it is not valid yet');
});

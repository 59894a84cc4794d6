/** Tests that `xylem server` gets its own root proxy back, whichever command took its identity away. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout as pause } from 'node:timers/promises';
import { readIdentityDirectory } from '@xylem/pki';
import { freeAddress } from '@xylem/testkit';
import { AdminService, admin } from '@xylem/wire/admin';
import { withRegistry } from '@xylem/client/admin/admin-client';
import type { Registry } from '@xylem/client/admin/admin-client';
import { loadServer, serverAdminFlags, startCluster } from './cluster.ts';
import { prepareFiles, serverFiles } from './files.ts';

test('a server enrols its root proxy again after a distrust and after a removal', { timeout: 60_000 }, async (t) => {
  const files = serverFiles(mkdtempSync(join(tmpdir(), 'xylem-cluster-')));
  await prepareFiles(files, { address: await freeAddress() });
  const loaded = loadServer(files);
  assert.ok(loaded.kind === 'loaded');
  const notes: string[] = [];
  const cluster = await startCluster(loaded.config, files, (text) => void notes.push(text));
  t.after(async () => {
    await cluster.stop();
    rmSync(files.directory, { recursive: true });
  });
  const administer = <T>(run: (registry: Registry) => Promise<T>): Promise<T> =>
    withRegistry(serverAdminFlags(loaded.config, files), run);
  const waitForNote = async (): Promise<string> => {
    while (notes.length === 0) await pause(20, undefined, { signal: t.signal });
    return notes.splice(0).join('');
  };

  // A root proxy does not renew in the first ten seconds, so these steps leave it behind.
  await administer(async ({ channel, deadlineMs }) => {
    const { roots } = await channel.unary(AdminService.getAuthority, {}, deadlineMs);
    const step = { step: admin.RotationStep.ROTATION_STEP_FORWARD, force: true };
    await channel.unary(AdminService.rotateAuthority, step, deadlineMs);
    await channel.unary(AdminService.rotateAuthority, step, deadlineMs);
    const fingerprint = roots[0]?.fingerprint ?? '';
    await channel.unary(AdminService.distrustAuthority, { fingerprint, force: true }, deadlineMs);
  });
  assert.match(await waitForNote(), /^root proxy p1 had a certificate from a distrusted root/);
  assert.equal(readIdentityDirectory(files.proxyIdentity).material.ca, readIdentityDirectory(files.admin).material.ca);

  await administer(({ channel, deadlineMs }) =>
    channel.unary(AdminService.revoke, { identity: 'proxy/p1', reason: '', unlist: true }, deadlineMs),
  );
  assert.match(await waitForNote(), /^root proxy p1 was revoked and has joined again/);
});

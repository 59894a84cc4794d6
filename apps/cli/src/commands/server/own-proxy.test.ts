/** Tests that `xylem server` gets its own root proxy and registry back without an administrator. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { readIdentityDirectory } from '@xylem/pki';
import { freeAddress } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService, admin } from '@xylem/wire/admin';
import { withRegistry } from '@xylem/client/admin/admin-client';
import type { Registry } from '@xylem/client/admin/admin-client';
import { startXylem } from '../../testing/run.ts';
import { awaitReady } from '../../shared/host/readiness.ts';
import { loadServer, serverAdminFlags } from '../../shared/server-files/settings.ts';
import { prepareFiles, serverFiles } from '../../shared/server-files/files.ts';

test('a server recovers from a distrust, a removal and a killed registry', async (t) => {
  const files = serverFiles(mkdtempSync(join(tmpdir(), 'xylem-cluster-')));
  await prepareFiles(files, { address: await freeAddress() });
  const loaded = loadServer(files);
  assert.ok(loaded.kind === 'loaded');
  const server = startXylem(['server', '--dir', files.directory], {});
  const closed = once(server, 'close');
  let output = '';
  for (const stream of [server.stdout, server.stderr]) stream.on('data', (chunk) => (output += String(chunk)));
  t.after(async () => {
    server.kill('SIGKILL');
    await closed;
    rmSync(files.directory, { recursive: true });
  });
  const administer = <T>(run: (registry: Registry) => Promise<T>): Promise<T> =>
    withRegistry(serverAdminFlags(loaded.config.registry, files), run);
  const waitForNote = async (pattern: RegExp): Promise<void> => {
    await eventually(() => pattern.test(output) || server.exitCode !== null, { describe: () => output });
    assert.match(output, pattern);
  };
  const findRegistry = (): number => Number(readFileSync(`/proc/${server.pid}/task/${server.pid}/children`, 'utf8'));
  // One registry is killed before it is ready, and the next one while the root proxy joins or starts.
  await eventually(() => findRegistry() > 0);
  process.kill(findRegistry(), 'SIGKILL');
  await eventually(() => existsSync(files.proxyIdentity) && findRegistry() > 0, { describe: () => output });
  process.kill(findRegistry(), 'SIGKILL');
  await waitForNote(/more machines/);
  await waitForNote(/starting another/);
  assert.equal(await awaitReady(loaded.config.registry.ops.listen, 30_000), undefined);
  output = '';

  // A root proxy does not renew in the first ten seconds, so these steps leave it behind.
  await administer(async ({ channel, deadlineMs }) => {
    const { roots } = await channel.unary(AdminService.getAuthority, {}, deadlineMs);
    const step = { step: admin.RotationStep.ROTATION_STEP_FORWARD, force: true };
    await channel.unary(AdminService.rotateAuthority, step, deadlineMs);
    await channel.unary(AdminService.rotateAuthority, step, deadlineMs);
    const fingerprint = roots[0]?.fingerprint ?? '';
    await channel.unary(AdminService.distrustAuthority, { fingerprint, force: true }, deadlineMs);
  });
  await waitForNote(/^root proxy p1 had a certificate from a distrusted or expired root/m);
  assert.equal(readIdentityDirectory(files.proxyIdentity).material.ca, readIdentityDirectory(files.admin).material.ca);

  await administer(({ channel, deadlineMs }) =>
    channel.unary(AdminService.revoke, { identity: 'proxy/p1', reason: '', unlist: true }, deadlineMs),
  );
  await waitForNote(/^root proxy p1 was revoked and has joined again/m);

  assert.ok(findRegistry() > 0);
  process.kill(findRegistry(), 'SIGKILL');
  await waitForNote(/^xylem server: the registry's process has ended; starting another$/m);
  assert.equal(await awaitReady(loaded.config.registry.ops.listen, 30_000), undefined);
  // Ctrl-C signals both processes.
  for (const pid of [findRegistry(), server.pid]) process.kill(pid, 'SIGINT');
  assert.deepEqual(await closed, [0, null]);
});

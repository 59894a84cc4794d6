import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { chownSync, mkdtempSync, rmSync, statSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { freeAddress } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { loopbackAddress } from './service-directory.ts';

const portOf = (address: string) => Number(address.split(':')[1]);

test('a service gets its preferred port, or else a distinct one outside the ephemeral range', async (t) => {
  const address = await freeAddress();
  assert.equal(await loopbackAddress(portOf(address)), address);

  const other = createServer().listen(portOf(address), '127.0.0.1');
  t.after(() => other.close());
  await once(other, 'listening');
  const ports = [];
  for (let count = 0; count < 400; count += 1) ports.push(portOf(await loopbackAddress(portOf(address))));
  assert.equal(new Set(ports).size, ports.length);
  assert.deepEqual(
    ports.filter((port) => port < 10_000 || port > 19_999),
    [],
  );
});

const AS_ROOT = { skip: process.getuid?.() !== 0 && 'requires root' };

test('a service gets its directory back from a command that is killed', AS_ROOT, async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-ownership-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const service = 61_234;
  chownSync(directory, service, service);
  const script = `import { mkdirSync } from 'node:fs';
    import { withDirectoryOwnership } from '${import.meta.resolve('./service-directory.ts')}';
    await withDirectoryOwnership(process.argv[1], () => {
      mkdirSync(process.argv[1] + '/new/nested', { recursive: true });
      process.kill(process.pid, 'SIGKILL');
    });`;
  assert.equal(spawnSync(process.execPath, ['--input-type=module', '--eval', script, directory]).signal, 'SIGKILL');
  await eventually(() => statSync(directory).uid === service);
  assert.equal(statSync(join(directory, 'new/nested')).uid, service);
});

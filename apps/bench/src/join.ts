/** Measures how long many devices take to join with one fleet token. */
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { DOMAIN } from '@xylem/harness';
import { joinFleet } from '@xylem/api';
import { parseJoinToken } from '@xylem/pki';
import { portOfAddress, xylemVersion } from './run.ts';
import type { BenchRun } from './run.ts';

const DEVICES = 1_000;
const MEMORY_DIRECTORY = '/dev/shm';
const TABLE = 'Joining 1,000 devices with one fleet token';

/** Starts all joins together from one address, as if the devices were behind one NAT gateway. */
export async function benchJoin({ rig, report }: BenchRun): Promise<void> {
  report.version('xylem', xylemVersion());
  await rig.startRegistry();
  const address = { host: '127.0.0.1', port: portOfAddress((await rig.startProxy('p1')).addresses.public) };
  const token = parseJoinToken(await rig.createFleetToken(DEVICES));
  if (token === undefined) throw new Error('the registry returned an invalid fleet token');
  let retries = 0;
  const shared = { addresses: [address], domain: DOMAIN, token, hardware: [], onRetry: () => void (retries += 1) };
  // Real devices have a disk each. Here they share one thread, which would spend most of its time in fsync.
  const disks = mkdtempSync(join(existsSync(MEMORY_DIRECTORY) ? MEMORY_DIRECTORY : rig.directory, 'xylem-devices-'));
  process.once('exit', () => rmSync(disks, { recursive: true, force: true }));
  const startedAt = performance.now();
  const seconds = await Promise.all(
    Array.from({ length: DEVICES }, async (_, index) => {
      await joinFleet({ ...shared, directory: join(disks, `${index}`), name: `d${index}` });
      return (performance.now() - startedAt) / 1_000;
    }),
  );
  const sorted = seconds.toSorted((a, b) => a - b);
  report.record(TABLE, 's, until half have joined', 'xylem', sorted[DEVICES / 2] ?? 0);
  report.record(TABLE, 's, until all have joined', 'xylem', sorted.at(-1) ?? 0);
  report.record(TABLE, 'retries', 'xylem', retries);
  report.about(
    'One process starts all joins together from one IP address, through one root proxy to one registry with the embedded store and default limits. A device has joined once its certificate is saved, in a memory file system.',
  );
}

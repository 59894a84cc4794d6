import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { xylemCommand, ECHO_PORT } from '@xylem/harness';
import { ownVersion } from './tunnels.ts';
import type { BenchRun } from './tunnels.ts';

const TABLE = 'Starting the executable';
const CLAIMED_MS = 60_000;

/** Measures from the start of the process to its first output: `--version`, and a byte that a node sent back. */
export async function start({ rig, options, report }: BenchRun): Promise<void> {
  report.version('xylem', ownVersion());
  await rig.startRegistry();
  const proxy = await rig.startProxy('p1');
  const since = performance.now();
  await rig.startAgent('berlin', 'a1', { root: proxy.addresses.public });
  const claimed = (): true | undefined =>
    rig.recorder.events('claim.granted', 'berlin/a1', since).length > 0 ? true : undefined;
  await rig.recorder.until('the agent has claimed the root proxy', claimed, CLAIMED_MS);
  const [xylem, ...args] = xylemCommand();
  // The first start reads the file from the disk.
  execFileSync(xylem, [...args, '--version']);
  for (let round = 0; round < options.rounds; round += 1) {
    const versionAt = performance.now();
    execFileSync(xylem, [...args, '--version']);
    report.record(TABLE, 'ms, xylem --version', 'xylem', performance.now() - versionAt);
    const connectAt = performance.now();
    const child = rig.connect([proxy], `echo.berlin:${ECHO_PORT}`);
    child.stdin.write('x');
    await once(child.stdout, 'data');
    report.record(TABLE, 'ms, xylem connect to the first byte', 'xylem', performance.now() - connectAt);
    child.stdin.end();
    await once(child, 'close');
  }
  report.about('Each start is a new process; the file is in the page cache.');
}

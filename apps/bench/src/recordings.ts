import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Rig, USER } from '@xylem/harness';
import { startSeaweedFs } from '@xylem/testkit/seaweedfs';
import { eventually } from '@xylem/testkit/eventually';
import type { Report } from './report.ts';
import { xylemVersion } from './run.ts';
import type { BenchRun } from './run.ts';

const TABLE = 'Searching session recordings';
const MIB = 1_048_576;
const PREPARE_TIMEOUT_MS = 20 * 60_000;
const POLLING = { timeoutMs: PREPARE_TIMEOUT_MS, intervalMs: 1_000 };
const POLICY = `admins: [${USER}]\nrules: []\n`;
/** Recordings cycle through these sizes in MiB. */
const SIZES = [0.125, 0.125, 0.25, 0.5, 1, 2, 4, 8];
const NEEDLE = 'DROP TABLE customers';
/** Each query, with the number of recordings that it must find. */
const QUERIES = [
  { name: 'text in the oldest recording only', text: NEEDLE.toLowerCase(), found: () => 1 },
  { name: 'text in every recording', text: 'request served', found: (total: number) => Math.min(100, total) },
  { name: 'worst case: absent text that no filter rules out', text: 'zq', found: () => 0 },
];

/**
 * Measures searches through the HTTP API, first on the root proxy that stores the recordings and then on a root proxy
 * that stores none.
 */
export async function benchRecordings({ rig, options, report }: BenchRun): Promise<void> {
  report.version('xylem', xylemVersion());
  const directory = join(rig.directory, 'recordings');
  const total = writeRecordings(directory, options.mib);
  const seaweed = await startSeaweedFs();
  const { storage } = seaweed;
  try {
    const measure = (path: string, column: string) => (api: Api) =>
      measureSearches(api, { path, column, total, rounds: options.rounds }, report);
    const startedAt = performance.now();
    await withRootProxy({ recordings: { dir: directory, maxBytes: 2 * options.mib * MIB } }, async (api) => {
      await eventually(async () => (await api<Found>('/search?text=absent')).isComplete, POLLING);
      report.record(
        TABLE,
        's, first start: indexing existing recordings',
        'local',
        (performance.now() - startedAt) / 1e3,
      );
      await measure('/search', 'local')(api);
    });
    const audit = { file: join(rig.directory, 'audit') };
    await withRootProxy({ storage, audit, recordings: { dir: directory, maxBytes: 2 * options.mib * MIB } }, (api) =>
      eventually(async () => {
        const { recordings } = await api<{ recordings: readonly { indexBlocks?: number }[] }>('/archive');
        return recordings.filter(({ indexBlocks }) => indexBlocks !== undefined).length === total;
      }, POLLING),
    );
    await withRootProxy({ storage, audit }, async (api) => {
      const coldAt = performance.now();
      assert.ok((await api<Found>('/archive/search?text=absent')).isComplete);
      report.record(TABLE, 'ms, first search after a start', 'bucket', performance.now() - coldAt);
      await measure('/archive/search', 'bucket')(api);
    });
  } finally {
    await seaweed.dispose();
  }
  report.about(
    `The search covers ${options.mib} MiB in ${total} generated recordings of coloured log lines with random IDs.`,
    'The bucket is SeaweedFS on the same machine, so a remote bucket adds its latency and bandwidth.',
  );
}

type Api = <Answer>(path: string) => Promise<Answer>;

interface Found {
  readonly recordings: readonly unknown[];
  readonly isComplete: boolean;
}

async function measureSearches(
  api: Api,
  { path, column, total, rounds }: { path: string; column: string; total: number; rounds: number },
  report: Report,
): Promise<void> {
  for (let round = 0; round < rounds; round += 1) {
    for (const { name, text, found } of QUERIES) {
      const startedAt = performance.now();
      const { recordings, isComplete } = await api<Found>(`${path}?text=${encodeURIComponent(text)}`);
      report.record(TABLE, `ms, ${name}`, column, performance.now() - startedAt);
      assert.equal(recordings.length, found(total), name);
      if (!isComplete && recordings.length < 100) report.about(`A ${column} search for "${text}" timed out.`);
    }
  }
}

async function withRootProxy(proxy: object, run: (api: Api) => Promise<unknown>): Promise<void> {
  const rig = await Rig.create({ proxy, policy: POLICY });
  try {
    await rig.startRegistry();
    const { addresses } = await rig.startProxy('p1');
    await run(async <Answer>(path: string) => {
      const headers = { authorization: `Bearer ${rig.accessToken}` };
      const response = await fetch(`http://${addresses.public}/api/recordings${path}`, { headers });
      assert.equal(response.status, 200, path);
      return (await response.json()) as Answer;
    });
  } finally {
    await rig.close();
  }
}

/** Writes asciicast files without a search index, as earlier releases did. Returns the number of files. */
function writeRecordings(directory: string, mib: number): number {
  mkdirSync(directory);
  let count = 0;
  for (let left = mib; left > 0; count += 1) {
    const size = Math.min(left, SIZES[count % SIZES.length] ?? 1);
    left -= size;
    const started = new Date(Date.UTC(2026, 0, 1, count));
    const xylem = { user: `user${count % 20}`, login: 'root', address: 'web.berlin:22' };
    const lines = [JSON.stringify({ version: 2, width: 120, height: 40, timestamp: started.getTime() / 1e3, xylem })];
    for (let bytes = 0; bytes < size * MIB; bytes += (lines.at(-1)?.length ?? 0) + 1)
      lines.push(JSON.stringify([lines.length / 50, 'o', logLines(`${count} ${lines.length}`)]));
    if (count === 0) lines.push(JSON.stringify([lines.length / 50, 'o', `db=# ${NEEDLE};\r\n`]));
    const id = `${started.toISOString().replace(/[-:]|\..*/g, '')}-${count.toString(16).padStart(8, '0')}`;
    writeFileSync(join(directory, `${id}.cast`), `${lines.join('\n')}\n`);
  }
  return count;
}

/** Returns four lines of output that depend only on the seed. */
function logLines(seed: string): string {
  const ids = createHash('sha256').update(seed).digest('hex').match(/.{16}/g) ?? [];
  const line = (id: string): string => {
    const number = Number.parseInt(id.slice(0, 6), 16);
    const path = `/api/${['users', 'orders', 'invoices', 'sessions'][number % 4]}/${number % 100_000}`;
    return `\u001b[32mINFO\u001b[0m request served id=${id} path=${path} in ${number % 997} ms\r\n`;
  };
  return ids.map(line).join('');
}

import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import type { TestContext } from 'node:test';
import { Recording } from './recording.ts';
import { RecordingStore } from './recordings.ts';
import { searchText } from './search.ts';

const SHELL = { user: 'alice', login: 'root', address: 'web.berlin:22' };
const SIZE = { columns: 80, rows: 24 };

const stores: RecordingStore[] = [];

function makeTempDir(t: TestContext): string {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-recordings-'));
  t.after(async () => {
    await Promise.all(stores.splice(0).map((store) => store.close()));
    rmSync(directory, { recursive: true });
  });
  return directory;
}

function makeRecordings(directory: string, maxBytes = 1_048_576): RecordingStore {
  const store = new RecordingStore({ directory, maxBytes, onProblem: () => undefined, onRemoved: () => undefined });
  stores.push(store);
  return store;
}

/** Returns the `[kind, text]` of each event. */
function eventsOf(text: string): readonly (readonly [string, string])[] {
  const lines = text.trimEnd().split('\n').slice(1);
  return lines.map((line) => {
    const [seconds, kind, data] = JSON.parse(line) as [number, string, string];
    assert.ok(seconds >= 0 && seconds < 10);
    return [kind, data];
  });
}

/**
 * Records a shell that prints the given amount. Resolves with the reason why it was terminated, or undefined if it was
 * not.
 */
async function record(recordings: RecordingStore, user: string, bytes: number): Promise<string | undefined> {
  const recording = await recordings.start({ ...SHELL, user }, SIZE);
  recording.output(Buffer.alloc(bytes, 'x'));
  return Promise.race([recording.failed, recording.end().then(() => undefined)]);
}

describe('recordings', () => {
  test('are asciicast v2 files that only the service can read, and are listed after a restart', async (t) => {
    const directory = join(makeTempDir(t), 'recordings');
    const recordings = makeRecordings(directory);
    const recording = await recordings.start(SHELL, SIZE);
    const heart = Buffer.from('♥ \u001b[1mhi');
    recording.output(heart.subarray(0, 2));
    recording.output(heart.subarray(2));
    recording.resize(100, 30);
    assert.equal((await recordings.list())[0]?.isRunning, true);
    await recording.end();
    const [listed, ...others] = await recordings.list({ user: 'alice', userId: undefined, userCreatedAtMs: 0 });
    assert.ok(listed !== undefined && others.length === 0);
    const path = recordings.pathOf(listed.id);
    const text = readFileSync(path, 'utf8');
    const { version, width, height } = JSON.parse(text.split('\n', 1)[0] ?? '') as Record<string, unknown>;
    assert.deepEqual({ version, width, height }, { version: 2, width: 80, height: 24 });
    assert.deepEqual(eventsOf(text), [
      ['o', '♥ \u001b[1mhi'],
      ['r', '100x30'],
    ]);
    assert.deepEqual([listed.bytes, statSync(path).mode & 0o777], [Buffer.byteLength(text), 0o600]);
    assert.deepEqual(await recordings.list({ user: 'bob', userId: undefined, userCreatedAtMs: 0 }), []);
    const [again] = await makeRecordings(directory).list();
    assert.deepEqual([again?.id, again?.address, again?.isRunning], [listed.id, SHELL.address, false]);
  });

  test('are evicted when storage is full, starting with the oldest of the heaviest user, once they are three days old', async (t) => {
    t.mock.timers.enable({ apis: ['Date'], now: Date.now() });
    const recordings = makeRecordings(makeTempDir(t), 100_000);
    for (const [user, bytes] of [
      ['bob', 10_000],
      ['alice', 20_000],
      ['alice', 21_000],
      ['alice', 22_000],
      ['alice', 23_000],
      ['alice', 24_000],
    ] as const) {
      await record(recordings, user, bytes);
      t.mock.timers.tick(3 * 86_400_000);
    }
    const left = (await recordings.list()).map(({ user, bytes }) => `${user} ${Math.floor(bytes / 1_000)}`);
    assert.deepEqual(left, ['alice 24', 'alice 23', 'alice 22', 'bob 10']);
  });

  test('A53: endless output closes the shell without evicting any recording of the last three days', async (t) => {
    const recordings = makeRecordings(makeTempDir(t), 100_000);
    for (const user of ['alice', 'mallory']) assert.equal(await record(recordings, user, 20_000), undefined);
    for (let shell = 0; shell < 3; shell += 1)
      assert.match((await record(recordings, 'mallory', 60_000)) ?? '', /used up your recording quota/);
    for (const user of ['bob', 'carol']) assert.equal(await record(recordings, user, 20_000), undefined);
    const left = (await recordings.list()).filter(({ bytes }) => bytes > 1_000).map(({ user }) => user);
    assert.deepEqual(left, ['carol', 'bob', 'mallory', 'alice']);
  });

  test('are searched by their visible text rather than their raw output', async (t) => {
    const recordings = makeRecordings(makeTempDir(t));
    const recording = await recordings.start(SHELL, SIZE);
    for (const piece of [
      '$ ecj\b\u001b[Kh',
      'o \u001b[1mKe',
      'pt\u001b[0m\r\nkept\r\n',
      '\u001b[2;1Hone\u001b[3;1Htwo',
    ])
      recording.output(Buffer.from(piece));
    await recording.end();
    const found = async (text: string): Promise<readonly string[]> => {
      const [{ id } = { id: '' }] = await recordings.list();
      const signal = AbortSignal.timeout(10_000);
      const { recordings: all, isComplete } = await searchText(recordings, ['gone', id], text, signal);
      assert.ok(isComplete);
      return all.flatMap(({ lines }) => lines.map((line) => line.text));
    };
    assert.deepEqual(await found('ECHO kept'), ['$ echo Kept']);
    assert.deepEqual(await found('two'), ['one two']);
    assert.deepEqual(await found('[1m'), []);
  });

  test('continue on a full disk by deleting old recordings, and mark output that a slow disk dropped', async () => {
    let file = '';
    let room = 0;
    const disk = Promise.withResolvers<void>();
    const recording = new Recording(
      {
        file: {
          appendFile: async (data) => {
            await disk.promise;
            const text = Buffer.isBuffer(data) ? data.toString() : '';
            file += text.slice(0, room);
            if (text.length > room) throw Object.assign(new Error('no space left'), { code: 'ENOSPC' });
          },
          truncate: async (length = 0) => void (file = file.slice(0, length)),
          close: async () => undefined,
        },
        reserve: async () => undefined,
        onDiskFull: async () => (room = room === 0 ? 10 : 5_000_000) > 0,
      },
      {},
    );
    await new Promise(setImmediate);
    for (let piece = 0; piece < 20; piece += 1) recording.output(Buffer.alloc(100_000, 'x'));
    disk.resolve();
    await recording.end();
    const events = eventsOf(file);
    assert.equal(events.filter(([kind]) => kind === 'o').length, 11);
    assert.deepEqual(events.at(-1), ['m', '900000 bytes are missing here: the disk was too slow']);
  });
});

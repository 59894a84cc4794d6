import assert from 'node:assert/strict';
import { test } from 'node:test';
import { formatEvent } from '../../index.ts';
import { RecordingIntake } from './intake.ts';
import { PartFile } from './part-file.ts';

const header = { id: 'id', user: 'bob', login: 'deploy', address: 'web.berlin:22', startedAtMs: 1 };

/** An intake whose segments hold their own sequence numbers. */
function setUp() {
  const disk = { files: [] as string[], isFull: false };
  const start = async (): Promise<PartFile> => {
    const index = disk.files.push('') - 1;
    const appendFile = async (data: Buffer) => void (disk.files[index] += String(data).replaceAll(/\D/g, ''));
    const done = async (): Promise<void> => undefined;
    const reserve = async (): Promise<void> => assert.ok(!disk.isFull, 'the disk is full');
    return new PartFile({ file: { appendFile, datasync: done, close: done }, syncName: done, reserve }, {});
  };
  const intake = new RecordingIntake({ store: { start } });
  const batch = (firstSequence: number, code = 'o') => ({
    ...{ header, firstSequence, segments: [Buffer.from(formatEvent(firstSequence, code, ''))], isLast: false },
  });
  return {
    disk,
    append: (sequence: number) => intake.append('berlin/a1', batch(sequence)),
    pipeline: (sequence: number, code?: string) => intake.appendInOrder('berlin/a1', batch(sequence, code)),
  };
}

test('pipelined batches are stored in order and once, however they arrive', async () => {
  const { disk, append, pipeline } = setUp();
  await append(0);
  const stored = Promise.all([4, 2, 3, 2].map((sequence) => pipeline(sequence)));
  await append(1);
  assert.deepEqual([await stored, disk.files], [[true, true, true, true], ['01234']]);
});

test('a pipelined batch neither opens a file nor leaves a gap in one', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const { disk, append, pipeline } = setUp();
  assert.equal(await pipeline(1), false);
  await append(0);
  assert.equal(await pipeline(1, 'x-age'), false);
  const early = pipeline(2);
  t.mock.timers.tick(2_000);
  assert.deepEqual([await early, disk.files], [false, ['0']]);
});

test('after a failed write, no later batch counts as stored, and the retries are stored', async () => {
  const { disk, append, pipeline } = setUp();
  await append(0);
  disk.isFull = true;
  const results = await Promise.allSettled([pipeline(4), pipeline(2), append(1)]);
  assert.deepEqual(
    results.map((result) => (result.status === 'fulfilled' ? result.value : 'refused')),
    [false, 'refused', 'refused'],
  );
  disk.isFull = false;
  await Promise.all([append(1), pipeline(2)]);
  assert.deepEqual(disk.files, ['0', '12']);
});

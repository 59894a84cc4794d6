import assert from 'node:assert/strict';
import { test } from 'node:test';
import { detectMemoryLimit } from './memory-limit.ts';

for (const [version, cgroup, file, unlimited] of [
  [1, '5:cpu:/other\n4:memory:/parent/own\n0::/\n', '/memory/parent/memory.limit_in_bytes', '9223372036854771712\n'],
  [2, '0::/parent/own\n', '/parent/memory.max', 'max\n'],
] as const)
  test(`the limit of a parent cgroup of version ${version} applies`, () => {
    const files = new Map([
      ['/proc/self/cgroup', cgroup],
      [`/sys/fs/cgroup${file}`, '268435456\n'],
    ]);
    assert.equal(
      detectMemoryLimit((path) => files.get(path) ?? unlimited),
      268_435_456,
    );
  });

test('a reservation in cgroup v1 is no limit', (t) => {
  t.mock.method(process, 'constrainedMemory', () => 128);
  const files = {
    '/proc/self/cgroup': '4:memory:/a',
    '/sys/fs/cgroup/memory/a/memory.limit_in_bytes': '512',
    '/sys/fs/cgroup/memory/a/memory.soft_limit_in_bytes': '128',
  };
  assert.equal(
    detectMemoryLimit((file) => files[file] ?? ''),
    512,
  );
});

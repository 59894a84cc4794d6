import assert from 'node:assert/strict';
import { it } from 'node:test';
import { project } from './query.ts';
import { GROUP } from './schemas.ts';

it('selects thousands of attributes of the largest group within 0.5 s of CPU time', () => {
  const members = Array.from({ length: 20_000 }, (_, index) => ({ value: `${index}`, $ref: `/Users/${index}` }));
  const attributes = `${'x,'.repeat(4_000)}members.value`;
  const before = process.cpuUsage();
  const group = project(GROUP, { id: 'g', members }, (name) => (name === 'attributes' ? attributes : undefined));
  const { user, system } = process.cpuUsage(before);
  assert.deepEqual(
    group.members,
    members.map(({ value }) => ({ value })),
  );
  assert.ok(user + system < 500_000, `${user + system} µs`);
});

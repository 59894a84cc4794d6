import assert from 'node:assert/strict';
import { test } from 'node:test';
import { toLoggedChange } from './old-events.ts';
import { proveMembership } from './text-memberships.ts';

const CUT = `ops,${'x'.repeat(196)}`;

test('the text of an earlier release proves a membership only if no other reading is possible', () => {
  for (const [line, had, expected] of [
    [{ hash: 'h', details: {} }, true, true],
    [{ hash: 'h', details: { groups: '' } }, true, false],
    [{ hash: 'h', details: { groups: 'devops,ops2' } }, true, false],
    [{ hash: 'h', details: { groups: 'ops' } }, false, true],
    [{ hash: 'h', details: { groups: 'a,ops' } }, true, undefined],
    [{ hash: 'h', details: { groups: CUT } }, true, undefined],
    [{ hash: 'h', details: { groups: 'x'.repeat(200) } }, true, undefined],
    [{ hash: 'h', details: { groups: CUT, endsLogins: false } }, true, true],
    [{ hash: 'h', details: { groups: CUT, endsLogins: false } }, false, undefined],
    [{ hash: 'h', details: { groups: CUT, endsLogins: false, removedGroups: '*' } }, true, undefined],
    // Release 0.2, whose lines have no hash, allowed no commas in names.
    [{ details: { groups: 'a,ops' } }, false, true],
  ] as const) {
    const event = toLoggedChange({ kind: 'user.put', subject: 'user/bob', ...line });
    assert.equal(proveMembership(event.memberships?.groups, 'ops', had), expected, JSON.stringify(line));
  }
});

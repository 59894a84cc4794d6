import assert from 'node:assert/strict';
import { test } from 'node:test';
import { formatAuditCsvRow } from './csv.ts';
import { createAuditMatcher, findRequiredText } from './filter.ts';
import { describeAuditDetail, describeAuditEvent } from './wording.ts';

const QUERY = { words: [], user: '', afterMs: 0n, beforeMs: 0n, changesOnly: true };
const moved = { effect: 'changed', addedGroups: 'ops', removedGroups: 'dev', password: 'set' };

for (const [kind, actor, details, isChange, sentence] of [
  ['user.put', 'user/ada', { effect: 'disabled' }, true, 'ada disabled bob'],
  ['user.put', 'user/ada', moved, true, 'ada changed bob joined ops; left dev; new password'],
  ['user.put', 'user/ada', { disabled: true }, true, 'ada added or changed user bob'],
  ['identity.revoked', 'registry/r1', {}, false, 'r1 revoked bob'],
  ['backup.restored', 'registry/r1', {}, true, 'r1 restored the backup bob'],
  ['user.login', 'user/ada', { note: '"kind":"user.put"' }, false, 'ada signed in'],
  ['dial.allowed', 'user/ada', { publishedKey: 'tv' }, false, 'visitor (key tv of ada) connected to bob'],
  ['dial.allowed', 'user/ada', { path: 'published-port' }, false, 'visitor (published by ada) connected to bob'],
])
  test(`"${sentence as string}" is ${isChange ? 'a' : 'no'} change`, () => {
    const origin = { time: new Date(1).toISOString(), service: 'registry', instance: 'r1' };
    const line = { ...origin, kind, actor, subject: 'user/bob', outcome: 'done', details };
    assert.equal(createAuditMatcher(QUERY)(JSON.stringify(line)), isChange);
    assert.ok(!isChange || findRequiredText(QUERY).test(JSON.stringify(line)));
    assert.equal([...describeAuditEvent(line), describeAuditDetail(line)].join(' ').trim(), sentence);
  });

test('searches and the description in CSV files keep one wording for every change of a user', () => {
  const origin = { time: new Date(1).toISOString(), service: 'registry', instance: 'r1', actor: 'user/ada' };
  const line = { ...origin, kind: 'user.put', subject: 'user/bob', outcome: 'done', details: { effect: 'disabled' } };
  for (const phrase of ['added or changed user', 'ada disabled bob'])
    assert.ok(createAuditMatcher({ ...QUERY, words: [phrase] })(JSON.stringify(line)), phrase);
  assert.match(formatAuditCsvRow(line), /"ada added or changed user bob",.*,"ada disabled bob"\r\n$/);
});

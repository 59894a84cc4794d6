import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SortedRecords } from './sorted-records.ts';

const create = () => new SortedRecords(['b/2', 'b-x/1', 'b/1', 'c/1', 'b/\uffff', 'a/1'].map((key) => ({ key })));
const keysOf = (entries) => entries.map(({ key }) => key);

test('a range holds exactly the keys under its prefix, in order', () => {
  for (const [args, expected] of [
    [['b/'], ['b/1', 'b/2', 'b/\uffff']],
    [
      ['b/', '1'],
      ['b/2', 'b/\uffff'],
    ],
    [['b/', '0', 1], ['b/1']],
    [['b/1'], ['b/1']],
    [['a/', 'z'], []],
    [['d/'], []],
  ])
    assert.deepEqual(keysOf(create().range(...args)), expected, String(args));
  assert.deepEqual(
    ['', 'b/', 'bb/'].map((prefix) => create().count(prefix)),
    [6, 3, 0],
  );
});

test('a write changes only its own key', () => {
  const records = create();
  records.set('b/0', undefined);
  records.set('b/2', undefined);
  records.set('b/3', { key: 'b/3' });
  records.set('b/1', { key: 'b/1', value: 'new' });
  assert.deepEqual(keysOf(records.range('b/')), ['b/1', 'b/3', 'b/\uffff']);
  assert.deepEqual([records.get('b/1').value, records.get('b/2')], ['new', undefined]);
});

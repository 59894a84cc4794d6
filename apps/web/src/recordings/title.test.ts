import assert from 'node:assert/strict';
import { test } from 'node:test';
import { describeRecording } from './title.ts';

test('a recording has a kind and a plain title', () => {
  for (const [login, address, kind, title] of [
    ['deploy', 'web.berlin:22', 'SSH', 'SSH to web.berlin as deploy'],
    ['a\u202e', 'web.berlin:2222', 'SSH', 'SSH to web.berlin:2222 as a\\u{202e}'],
    ['reader/shop (delegate ci)', 'pg.berlin:5432', 'Database', 'Database shop (delegate ci) on pg.berlin'],
    ['reader', 'orders.berlin:3307', 'Database', 'Database on orders.berlin as reader'],
    ['reader', 'removed.berlin:3306', 'Database', 'Database on removed.berlin as reader'],
    ['shop/web', 'xylem-kubernetes.berlin:443', 'Kubernetes', 'Pod shop/web at berlin'],
  ] as const)
    assert.deepEqual(describeRecording({ login, address }, new Set(['orders.berlin'])), { kind, title });
  assert.deepEqual(describeRecording({ login: '', address: '' }, new Set()), { title: 'Unknown session' });
});

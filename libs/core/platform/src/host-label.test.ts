import assert from 'node:assert/strict';
import { test } from 'node:test';
import { deriveHostLabel } from './host-label.ts';

test('derives a valid name that tells hosts apart', () => {
  for (const [host, expected] of [
    ['Web_1.example.com', 'web-1'],
    ['a--b', 'a--b'],
    ['a'.repeat(64), 'a'.repeat(63)],
    ['Kasse-München-2', 'kasse-munchen-2'],
    ['Kasse-München-2'.normalize('NFD'), 'kasse-munchen-2'],
    ["Dana's MacBook Pro (2).local", 'danas-macbook-pro-2'],
    ['Dana’s iMac', 'danas-imac'],
    ['Große Straße – Łódź', 'grosse-strasse-lodz'],
    ['ＰＣ１', 'pc1'],
    ['_build-', 'build'],
    ['Касса-1', 'host-1-afd9bf'],
    ['Склад-1', 'host-1-8300e7'],
    ['東京', 'host-130016'],
    ['pos-東京', 'pos-694e67'],
    [`${'a'.repeat(62)}-b`, `${'a'.repeat(56)}-0a2ffb`],
    [`${'ä'.repeat(70)}1`, `${'a'.repeat(56)}-bb24eb`],
    ['', 'host'],
  ])
    assert.equal(deriveHostLabel(host), expected, host);
});

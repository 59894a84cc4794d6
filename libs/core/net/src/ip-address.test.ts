import assert from 'node:assert/strict';
import { test } from 'node:test';
import { canonicalIp, ipFromBytes, ipToBytes } from './ip-address.ts';

test('every spelling of an address has one canonical form, and IPv4-mapped addresses become IPv4', () => {
  for (const [text, expected] of Object.entries({
    '192.0.2.1': '192.0.2.1',
    '::ffff:192.0.2.1': '192.0.2.1',
    '::FFFF:c000:201': '192.0.2.1',
    '0:0:0:0:0:ffff:c000:0201': '192.0.2.1',
    '2001:0DB8:0:0:0:0:0:7': '2001:db8::7',
    '::ffff:1': '::255.255.0.1',
    'fd00::': 'fd00::',
    '::': '::',
  })) {
    assert.equal(canonicalIp(text), expected);
    assert.equal(ipFromBytes(ipToBytes(text)), expected);
  }
  assert.equal(canonicalIp('FE80:0::1%Eth0'), 'fe80::1%Eth0');
  assert.equal(canonicalIp('unknown'), 'unknown');
});

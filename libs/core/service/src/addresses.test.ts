import assert from 'node:assert/strict';
import { test } from 'node:test';
import { addressLimitKey } from './addresses.ts';

test('an IPv4 client has its own rate limit key in every IPv6 form, and an IPv6 client shares its /56', () => {
  for (const address of ['192.0.2.1', '::ffff:192.0.2.1', '0:0:0:0:0:ffff:c000:201', '64:ff9b::c000:201'])
    assert.equal(addressLimitKey(address), '192.0.2.1', address);
  for (const address of ['2001:db8:0:1ff::1', '2001:0DB8:0000:0100:1:2:3:4', '2001:db8::100:1:2:3:4'])
    assert.equal(addressLimitKey(address), '2001:db8:0:100::/56', address);
  assert.equal(addressLimitKey('2001:db8:0:200::1'), '2001:db8:0:200::/56');
});

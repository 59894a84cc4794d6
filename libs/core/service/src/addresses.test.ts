import assert from 'node:assert/strict';
import { test } from 'node:test';
import { addressLimitKey, findDefaultInterface, selectOwnAddress } from './addresses.ts';

test('an IPv4 client has its own rate limit key in every IPv6 form, and an IPv6 client shares its /56', () => {
  for (const address of ['192.0.2.1', '::ffff:192.0.2.1', '0:0:0:0:0:ffff:c000:201', '64:ff9b::c000:201'])
    assert.equal(addressLimitKey(address), '192.0.2.1', address);
  for (const address of ['2001:db8:0:1ff::1', '2001:0DB8:0000:0100:1:2:3:4', '2001:db8::100:1:2:3:4'])
    assert.equal(addressLimitKey(address), '2001:db8:0:100::/56', address);
  assert.equal(addressLimitKey('2001:db8:0:200::1'), '2001:db8:0:200::/56');
});

test("the default route is neither that of Docker's bridge nor a VPN's route for half of all addresses", () => {
  const others = [
    'Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT',
    'tun0\t00000000\t0100080A\t0003\t0\t0\t0\t00000080\t0\t0\t0',
    'docker0\t000011AC\t00000000\t0001\t0\t0\t0\t0000FFFF\t0\t0\t0',
  ];
  const route = 'wlan0\t00000000\t0101A8C0\t0003\t0\t0\t600\t00000000\t0\t0\t0';
  const found = [others, [...others, route]].map((rows) => findDefaultInterface(() => rows.join('\n')));
  assert.deepEqual(found, [undefined, 'wlan0']);
});

test('a machine advertises a bridge for containers only if it has no other address, or its default route is there', () => {
  for (const [names, expected, preferred] of [
    ['docker0=172.17.0.1 br-0123456789ab=172.18.0.1 virbr0=192.168.122.1 wlan0=192.0.2.1', '192.0.2.1'],
    ['eth0=2001:db8::1 docker0=172.17.0.1', '2001:db8::1'],
    ['br-lan=192.0.2.1 eth1=198.51.100.1', '192.0.2.1'],
    ['eth0=fe80::1 docker0=172.17.0.1', '172.17.0.1'],
    ['eth0=192.0.2.1 virbr0=198.51.100.1', '198.51.100.1', 'virbr0'],
  ]) {
    const addresses = names
      .split(' ')
      .map((each) => each.split('='))
      .map(([name, address]) => ({ name, address, family: address.includes(':') ? 'IPv6' : 'IPv4' }));
    assert.equal(selectOwnAddress(addresses, preferred), expected, names);
  }
});

import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { isName } from './ids.ts';
import {
  formatAddressLabel,
  formatSubnetAddress,
  isTargetHost,
  matchesNetworkPattern,
  parseAddressLabel,
  parseNetworkPattern,
} from './network.ts';
import { parseTarget } from './target.ts';

test('every spelling of an address label yields the same address', () => {
  const spellings = {
    '10.1.0.5': ['10-1-0-5', '0--ffff-a01-5', '0-0-0-0-0-ffff-0a01-0005', '0000--ffff-a01-5'],
    'fd00::5': ['fd00--5', 'fd00-0-0-0-0-0-0-5', 'fd00-0--0005'],
    '::1': ['0--1'],
  };
  for (const [address, labels] of Object.entries(spellings)) {
    for (const label of labels) {
      const parsed = parseAddressLabel(label);
      assert.equal(parsed && formatSubnetAddress(parsed), address, label);
    }
  }
});

test('octal, hexadecimal and short forms are not addresses', () => {
  for (const label of [
    '010-1-0-5',
    '0x7f-0-0-1',
    '127-1',
    '2130706433',
    '10-1-0-256',
    'db--1',
    'fd00---5',
    'fd00--1--5',
    'fd00-1',
    'fd00--12345',
    'web',
  ])
    assert.equal(parseAddressLabel(label), undefined, label);
  for (const host of ['10.1.0.5', '127.1', '0x7f.0x1', 'a..b', 'a.b.', '*.b']) assert.equal(isTargetHost(host), false);
});

test('every IPv6 address has a label that parses back to it', async () => {
  const group = fc.oneof(fc.constant(0), fc.integer({ min: 0, max: 0xfffe }));
  await fc.assert(
    fc.property(fc.array(group, { minLength: 8, maxLength: 8 }), (groups) => {
      const value = groups.reduce((sum, each) => (sum << 16n) | BigInt(each), 0n);
      const address = { bits: 128, value, prefix: 128 } as const;
      const { hostname } = new URL(`http://[${groups.map((each) => each.toString(16)).join(':')}]`);
      assert.equal(`[${formatSubnetAddress(address)}]`, hostname);
      assert.ok(isName(formatAddressLabel(address)));
      assert.deepEqual(parseAddressLabel(formatAddressLabel(address)), address);
    }),
  );
});

test('network patterns have one canonical form', () => {
  const canonical = {
    '10.1.0.5': '10.1.0.5/32',
    'FD00:0::/64': 'fd00::/64',
    '::ffff:10.0.0.0/104': '10.0.0.0/8',
    '*.Monitoring.': '*.monitoring',
  };
  for (const [text, pattern] of Object.entries(canonical))
    assert.deepEqual(parseNetworkPattern(text), { ok: true, pattern });
  for (const text of ['', '*', 'web', '10.0.0.0/33', '10.0.0/8', '010.0.0.0/8', 'fe80::1%eth0', 'a*.b', '10.0.0.0/'])
    assert.equal(parseNetworkPattern(text).ok, false, text);
  assert.match(JSON.stringify(parseNetworkPattern('10.1.0.5/16')), /write 10\.1\.0\.0\/16 for the subnet/);
});

test('a subnet matches addresses of its family, and a suffix matches whole labels', () => {
  assert.ok(matchesNetworkPattern('10.1.0.0/16', '10-1-255-255'));
  assert.ok(!matchesNetworkPattern('10.1.0.0/16', '10-2-0-0'));
  assert.ok(!matchesNetworkPattern('::/0', '0--ffff-a01-5'));
  assert.ok(matchesNetworkPattern('*.monitoring', 'a.b.monitoring'));
  assert.ok(!matchesNetworkPattern('*.monitoring', 'a.not-monitoring'));
  assert.ok(!matchesNetworkPattern('*.monitoring', 'monitoring'));
});

test('the last label of a target is its site', () => {
  const target = { node: 'grafana.monitoring', leaf: 'berlin', port: 3000 };
  assert.deepEqual(parseTarget('Grafana.monitoring.berlin:3000'), { ok: true, target });
});

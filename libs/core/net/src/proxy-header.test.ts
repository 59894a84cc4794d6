import assert from 'node:assert/strict';
import { test } from 'node:test';
import { formatProxyHeader, readProxyHeader } from './proxy-header.ts';

test('a header of either version reads back with the same addresses', () => {
  for (const version of ['v1', 'v2'] as const) {
    for (const addresses of [
      { source: '192.0.2.7:65535', destination: '198.51.100.1:20000' },
      { source: '[2001:db8::7]:1', destination: '[2001:db8::1]:443' },
      { source: '192.0.2.7:4000', destination: '[2001:db8::1]:443' },
      { source: undefined, destination: undefined },
    ] as const) {
      const header = formatProxyHeader(version, addresses.source && addresses);
      assert.deepEqual(readProxyHeader(header), { kind: 'seen', value: { length: header.length, ...addresses } });
    }
  }
});

test('only IP addresses are written into a header', () => {
  const line = (source: string): string => String(formatProxyHeader('v1', { source, destination: '192.0.2.1:80' }));
  assert.equal(line('[::ffff:192.0.2.7]:1'), 'PROXY TCP4 192.0.2.7 192.0.2.1 1 80\r\n');
  assert.equal(line('[fe80::1%eth0]:1'), 'PROXY TCP6 fe80::1 ::ffff:192.0.2.1 1 80\r\n');
  for (const source of ['', 'unknown', 'example.test:1', '192.0.2.7:1\r\nGET /'])
    assert.equal(line(source), 'PROXY UNKNOWN\r\n');
});

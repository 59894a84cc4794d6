import assert from 'node:assert/strict';
import { test } from 'node:test';
import { formatPortRange, parsePort, parsePortRange, udpPort } from './port.ts';
import { parseTarget } from './target.ts';

test('a port may name its protocol, in any letter case', () => {
  assert.deepEqual(['22', '22/tcp', '22/TCP', '53/udp', '53/UDP'].map(parsePort), [22, 22, 22, 65_589, 65_589]);
  for (const text of ['', '0', '022', '65536', '22/sctp', '22/', '22/tcp/udp', '1-2'])
    assert.equal(parsePort(text), undefined, text);
  assert.deepEqual(parseTarget('web.berlin:22/tcp'), { ok: true, target: { node: 'web', leaf: 'berlin', port: 22 } });
});

test('a range has one protocol and ascends', () => {
  assert.deepEqual(parsePortRange('8000-8100/udp'), { from: udpPort(8_000), to: udpPort(8_100) });
  const canonical = { '22/tcp': '22', '80 - 81/TCP': '80-81', '53-53/udp': '53/udp', '1/udp-2/udp': '1-2/udp' };
  for (const [text, expected] of Object.entries(canonical))
    assert.equal(formatPortRange(parsePortRange(text) ?? assert.fail(text)), expected);
  for (const text of ['', '81-80', '1/tcp-2/udp', '0-5', '1-65536', '1-', '-1', '1-2-3', '1-2/sctp'])
    assert.equal(parsePortRange(text), undefined, text);
});

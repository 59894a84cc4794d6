import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { parseTarget } from './target.ts';

const label = fc.stringMatching(/^[a-z0-9]([a-z0-9-]{0,20}[a-z0-9])?$/);

test('parses every formatted node, leaf cluster and port', async () => {
  await fc.assert(
    fc.property(label, label, fc.integer({ min: 1, max: 65_535 }), (node, leaf, port) => {
      assert.deepEqual(parseTarget(`${node}.${leaf}:${port}`), { ok: true, target: { node, leaf, port } });
      assert.deepEqual(parseTarget(`${node}.${leaf}`), { ok: true, target: { node, leaf, port: 0 } });
    }),
  );
});

test('folds upper case, as DNS does', () => {
  assert.deepEqual(parseTarget('Web.BERLIN:80'), { ok: true, target: { node: 'web', leaf: 'berlin', port: 80 } });
});

test('accepts underscores in a DNS name, and drops a final dot', () => {
  for (const node of ['shop_db_1.corp', '_ldap._tcp.my_corp', 'web'])
    assert.deepEqual(parseTarget(`${node.toUpperCase()}.berlin.:80`), {
      ok: true,
      target: { node, leaf: 'berlin', port: 80 },
    });
});

for (const [text, problem] of [
  ['', /is empty/],
  ['web', /invalid node address/],
  ['web:22', /invalid node address/],
  ['10.1.0.5.berlin:22', /written with hyphens, as in 10-1-0-5\.berlin/],
  ['0x7f.1.berlin:22', /invalid node address/],
  ['web..berlin:22', /invalid node address/],
  ['10.0.0.1:22', /invalid node address .*with hyphens and its site, as in 10-0-0-1\.berlin/],
  ['web.berlin..:22', /invalid node address/],
  ['.berlin:22', /invalid node name ""/],
  ['web.:22', /invalid node address/],
  ['10.0.0.1.:22', /with hyphens/],
  ['db.corp..berlin', /invalid node address/],
  ['db.corp.ber_lin', /invalid site name/],
  ['-web.berlin:22', /invalid node name "-web"/],
  ['web.berlin-:22', /invalid site name "berlin-"/],
  [`${'a'.repeat(64)}.berlin:22`, /invalid node name/],
  ['web.berlin:', /invalid port ""/],
  ['web.berlin:0', /invalid port "0"/],
  ['web.berlin:65536', /invalid port "65536"/],
  ['web.berlin:022', /invalid port "022"/],
  ['web.berlin:2e1', /invalid port "2e1"/],
  ['web.berlin:+22', /invalid character "\+"/],
  ['web.berlin:22 ', /invalid character " "/],
  [' web.berlin:22', /invalid character " "/],
  ['user@web.berlin:22', /invalid character "@"/],
  ['user:pw@web.berlin:22', /invalid character "@"/],
  ['http://web.berlin', /invalid character "\/"/],
  ['web.berlin:22/path', /invalid character "\/"/],
  ['web.berlin:22\r\nHost: x', /invalid character "\\r"/],
  ['web.berlin\0:22', /invalid character "\\u0000"/],
  ['wéb.berlin:22', /invalid character "é"/],
  ['web_1.berlin:22', /as in web-1/],
  ['[::1]:22', /invalid character "\["/],
  ['::1', /more than one ":"/],
  ['web.berlin:22:23', /more than one ":"/],
  [`web.berlin:${'1'.repeat(300)}`, /is too long/],
] as const) {
  test(`rejects ${JSON.stringify(text.slice(0, 40))} with a reason`, () => {
    const result = parseTarget(text);
    assert.equal(result.ok, false);
    assert.match(result.ok ? '' : result.problem, problem);
    assert.match(result.ok ? '' : result.problem, /^[\x20-\x7eé]*$/, 'one printable line');
  });
}

test('rejects a missing port when one is required', () => {
  const result = parseTarget('web.berlin', 'required');
  assert.match(result.ok ? '' : result.problem, /has no port/);
});

test('never throws, and accepts only input that round-trips', async () => {
  await fc.assert(
    fc.property(fc.string({ unit: 'binary', maxLength: 40 }), (text) => {
      const result = parseTarget(text);
      if (!result.ok) return;
      const { node, leaf, port } = result.target;
      assert.equal(
        text.toLowerCase().replace(/\.(?=:|$)/, ''),
        port === 0 ? `${node}.${leaf}` : `${node}.${leaf}:${port}`,
      );
    }),
  );
});

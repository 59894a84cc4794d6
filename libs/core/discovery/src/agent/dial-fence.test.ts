import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { DialFence } from './dial-fence.ts';

const mark = fc.record({ incarnation: fc.bigInt({ min: 0n, max: 5n }), token: fc.bigInt({ min: 0n, max: 5n }) });
const NEVER = { incarnation: 0n, token: 0n };

test('rejects every mark lower than one already seen', async () => {
  await fc.assert(
    fc.property(fc.array(mark, { minLength: 1 }), (marks) => {
      const fence = new DialFence();
      const tunnel = fence.admit('p1', 0n);
      let incarnation = 0n;
      let token = 0n;
      for (const each of marks) {
        const older = each.incarnation === incarnation && each.token < token && each.token !== 0n && incarnation !== 0n;
        const refused = fence.check('p1', each, tunnel) !== undefined;
        assert.equal(refused, older || each.incarnation < incarnation);
        if (refused || each.incarnation === 0n) continue;
        if (each.incarnation > incarnation) token = each.token;
        else if (each.token > token) ({ token } = each);
        ({ incarnation } = each);
      }
    }),
  );
});

test('serves a root proxy that restarted during a registry outage, regardless of earlier incarnations', () => {
  const fence = new DialFence();
  const before = fence.admit('p1', 7n);
  fence.raise('p1', { incarnation: 7n, token: 9n });
  const after = fence.admit('p1', 0n);
  assert.equal(fence.check('p1', NEVER, after), undefined);
  assert.match(
    fence.check('p1', { incarnation: 6n, token: 9n }, before) ?? '',
    /registration 6 .* stale; it was superseded by 7/,
  );
});

test('an unregistered process is refused once another with its name is registered', () => {
  const fence = new DialFence();
  const stopped = fence.admit('p1', 0n);
  assert.equal(fence.check('p1', NEVER, stopped), undefined);
  const replacement = fence.admit('p1', 8n);
  assert.match(
    fence.check('p1', NEVER, stopped) ?? '',
    /unregistered instance of root proxy p1 is stale; it was superseded by 8/,
  );
  assert.equal(fence.check('p1', { incarnation: 8n, token: 0n }, replacement), undefined);
});

test('recording a claim does not block the tunnel of the same process', () => {
  const fence = new DialFence();
  const tunnel = fence.admit('p1', 0n);
  fence.raise('p1', { incarnation: 8n, token: 9n });
  assert.equal(fence.check('p1', { incarnation: 8n, token: 9n }, tunnel), undefined);
});

test('provisional claims pass at the incarnation that was seen', () => {
  const fence = new DialFence();
  const tunnel = fence.admit('p1', 7n);
  fence.raise('p1', { incarnation: 7n, token: 9n });
  assert.equal(fence.check('p1', { incarnation: 7n, token: 0n }, tunnel), undefined);
  assert.match(
    fence.check('p1', { incarnation: 7n, token: 8n }, tunnel) ?? '',
    /token 8 .* stale; it was superseded by 9/,
  );
});

test('tracks root proxies independently', () => {
  const fence = new DialFence();
  fence.admit('p1', 7n);
  const other = fence.admit('p2', 1n);
  assert.equal(fence.check('p2', { incarnation: 1n, token: 1n }, other), undefined);
});

test('drops root proxies that left the pool', () => {
  const fence = new DialFence();
  const tunnel = fence.admit('p1', 7n);
  fence.keepOnly(new Set(['p2']));
  assert.equal(fence.check('p1', { incarnation: 3n, token: 0n }, tunnel), undefined);
});

test('a dial is stale only under an older registration, or an older token of the same registration', () => {
  // Each mark is registration.token.
  for (const [earlier, dial, expected] of [
    [['2.5'], '2.5', /^accepted/],
    [['2.5'], '2.0', /^accepted/],
    [['2.5'], '3.1', /^accepted/],
    [['2.5', '2.0'], '2.4', /token 4 .* by 5$/],
    [['2.5', '2.7'], '2.6', /token 6 .* by 7$/],
    [['2.5', '1.9'], '1.9', /registration 1 .* by 2$/],
    [['0.0'], '0.0', /^accepted/],
  ]) {
    const fence = new DialFence();
    const parse = (text: string) => ({ incarnation: BigInt(text[0]), token: BigInt(text[2]) });
    for (const text of earlier) fence.raise('p', parse(text));
    fence.keepOnly(new Set(['p']));
    assert.match(fence.check('p', parse(dial), 0) ?? 'accepted', expected);
  }
});

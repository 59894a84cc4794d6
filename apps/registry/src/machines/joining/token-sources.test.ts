import assert from 'node:assert/strict';
import { test } from 'node:test';
import { generatePrivateKey, createCsr } from '@xylem/pki';
import type { JoinToken } from '@xylem/pki';
import { makeToken } from '../../testing/enrolment.ts';
import { readErrorCode, post, sendRaw } from '../../testing/raw-enrolment.ts';
import type { RawOptions } from '../../testing/raw-enrolment.ts';
import { embedded, createRegistryFixture } from '../../testing/world.ts';
import type { TestRegistry } from '../../testing/world.ts';
import { parseSourceRanges, checkTokenSource } from './token-sources.ts';

const fixture = await createRegistryFixture();
const relayed = (client: string): RawOptions => ({ line: `PROXY TCP4 ${client} ${client} 1 1\r\n` });

async function join(registry: TestRegistry, token: JoinToken, name: string, options: RawOptions): Promise<string> {
  const body = { secret: token.secret.reveal(), role: 'agent', name, request: createCsr(generatePrivateKey()).request };
  const answer = await sendRaw(registry, post('/v1/join', JSON.stringify(body)), options);
  return answer.status === 200 ? 'joined' : readErrorCode(answer);
}

test('a token works only from its source ranges, and a refusal does not use it up', async (t) => {
  const registry = await fixture.registry(t, 'r1', await embedded(t));
  const token = await makeToken(registry, { sources: ['127.0.0.2'] });
  assert.equal(await join(registry, token, 'a1', { from: '127.0.0.3' }), 'token-mismatch');
  assert.equal(await join(registry, token, 'a1', { from: '127.0.0.2' }), 'joined');
  assert.equal(await join(registry, token, 'a2', { from: '127.0.0.2' }), 'token-refused');
});

test('the client address is trusted from a root proxy but not from an unknown relay', async (t) => {
  const registry = await fixture.registry(t, 'r1', await embedded(t));
  await registry.ready();
  const token = await makeToken(registry, { sources: ['10.0.0.0/8', '127.0.0.1'] });
  assert.equal(await join(registry, token, 'a1', relayed('10.1.2.3')), 'unavailable');
  await (await fixture.proxy(t, registry, 'p1', 'one')).next('welcome');
  assert.equal(await join(registry, token, 'a1', relayed('192.0.2.1')), 'token-mismatch');
  assert.equal(await join(registry, token, 'a1', relayed('10.1.2.3')), 'joined');
});

test("a token of format 1 also matches the root proxy's address", () => {
  const sources = { ranges: ['10.0.0.0/8'], matchesRelay: true };
  const token = {
    hash: '',
    role: 'agent',
    leaf: '',
    name: '',
    createdBy: '',
    expiresAtMs: 0,
    used: undefined,
    sources,
  } as const;
  assert.equal(checkTokenSource(token, { client: '192.0.2.1', peer: '::ffff:10.0.0.1' }), undefined);
  assert.equal(checkTokenSource(token, { client: '192.0.2.1', peer: '192.0.2.2' })?.code, 'token-mismatch');
});

test('addresses are converted to CIDR ranges, and errors quote the invalid value', () => {
  assert.deepEqual(parseSourceRanges(['10.0.0.1', '::1', '2001:db8::/32']), [
    '10.0.0.1/32',
    '::1/128',
    '2001:db8::/32',
  ]);
  for (const text of ['', '10.0.0.0/33', '10.0.0/8', 'example.com', '10.0.0.0/']) {
    assert.throws(() => parseSourceRanges([text]), { message: `invalid source range "${text}"` });
  }
  assert.throws(() => parseSourceRanges(Array.from({ length: 17 }, () => '::1')), /at most 16/);
});

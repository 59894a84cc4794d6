import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import * as fc from 'fast-check';
import { parseProxyAuthorization } from './proxy-authorization.ts';

const TOKEN = 'eyJh.eyJz.c2ln';

function basic(pair: string): string {
  return `Basic ${Buffer.from(pair).toString('base64')}`;
}

describe('parseProxyAuthorization', () => {
  it('accepts a token as a Bearer credential or as a Basic password', () => {
    assert.deepEqual(parseProxyAuthorization(['Host', 'x', 'proxy-authorization', `Bearer ${TOKEN}`]), {
      kind: 'token',
      token: TOKEN,
      user: undefined,
    });
    assert.deepEqual(parseProxyAuthorization(['Proxy-Authorization', basic(`alice:${TOKEN}`)]), {
      kind: 'token',
      token: TOKEN,
      user: 'alice',
    });
    assert.deepEqual(parseProxyAuthorization(['Authorization', `Bearer ${TOKEN}`]), { kind: 'none' });
  });

  it('rejects ambiguous and malformed credentials', () => {
    for (const headers of [
      ['Proxy-Authorization', `Bearer ${TOKEN}`, 'proxy-authorization', `Bearer ${TOKEN}`],
      ['Proxy-Authorization', `Bearer  ${TOKEN}`],
      ['Proxy-Authorization', `Bearer ${TOKEN} x`],
      ['Proxy-Authorization', `Bearer a=${TOKEN}`],
      ['Proxy-Authorization', 'Bearer'],
      ['Proxy-Authorization', ''],
      ['Proxy-Authorization', 'Negotiate abc'],
      ['Proxy-Authorization', basic('alice')],
      ['Proxy-Authorization', basic('alice:my password')],
    ]) {
      assert.equal(parseProxyAuthorization(headers).kind, 'malformed', headers.join(' '));
    }
  });

  it('reports an empty token as such', () => {
    assert.match(parseProxyAuthorization(['Proxy-Authorization', 'Bearer']).problem, /has no token after Bearer/);
  });

  it('never includes the credentials in an error message', async () => {
    await fc.assert(
      fc.property(fc.string({ minLength: 9, maxLength: 200 }), (secret) => {
        for (const value of [`Bearer ${secret}`, basic(`alice:${secret}`), secret]) {
          const shown = parseProxyAuthorization(['Proxy-Authorization', value]);
          assert.ok(shown.kind !== 'malformed' || !shown.problem.includes(secret));
        }
      }),
    );
  });
});

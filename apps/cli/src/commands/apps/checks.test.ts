import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:https';
import { test } from 'node:test';
import { createLoopbackCertificate } from '@xylem/pki';
import { checkDns, checkIssuer } from './checks.ts';

test('the check of an issuer reads its discovery document', async (t) => {
  let answer;
  const tls = await createLoopbackCertificate();
  const server = createServer(tls, (_, response) => response.writeHead(answer.status).end(answer.body));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close());
  const issuer = `https://127.0.0.1:${server.address().port}/openid`;
  for (const [status, body, expected] of [
    [200, JSON.stringify({ issuer }), /^the certificate .* is not trusted/],
    [200, '<!doctype html>', /status 200, but not with its discovery document.*release 0\.8/],
    [503, '{}', /status 503, but not with/],
    [200, JSON.stringify({ issuer: 'https://other.test/openid' }), /but not with.*the same root/],
  ]) {
    answer = { status, body };
    assert.match((await checkIssuer(issuer)).text, expected, body);
  }
});

test('a name that points elsewhere may be meant for a site proxy', async () => {
  assert.match((await checkDns('127.0.0.2', '127.0.0.1:443')).text, /not to the server; .* a CDN or a site proxy$/);
});

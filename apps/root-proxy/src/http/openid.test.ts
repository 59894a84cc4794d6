import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { test } from 'node:test';
import { OpenIdForwarder } from './openid.ts';

test('a request is repeated after the loss of a registry, unless it redeems a code', async (t) => {
  const answer = (body) => async () => ({ status: 200, body, detail: body, challenge: '' });
  const forwarder = new OpenIdForwarder({ unary: answer('once'), repeatable: answer('repeatable') });
  const server = createServer((request, response) => {
    const call = { request, response, source: '127.0.0.1:1', path: request.url };
    void (request.url === '/authorize' ? forwarder.authorize(call, '') : forwarder.serve(call));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close());
  for (const [path, body, expected] of [
    ['/openid/token', 'grant_type=authorization_code&code=x', /once/],
    ['/openid/token', 'grant_type=refresh_token&refresh_token=x', /repeatable/],
    ['/openid/userinfo', '', /repeatable/],
    ['/authorize', '{"query":"","isFresh":false}', /repeatable/],
  ]) {
    const response = await fetch(`http://127.0.0.1:${server.address().port}${path}`, { method: 'POST', body });
    assert.match(await response.text(), expected, body);
  }
});

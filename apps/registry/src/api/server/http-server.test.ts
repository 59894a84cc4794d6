import assert from 'node:assert/strict';
import { once } from 'node:events';
import { request as httpRequest } from 'node:http';
import type { ClientRequest, IncomingMessage } from 'node:http';
import { createServer } from 'node:net';
import { json } from 'node:stream/consumers';
import { describe, it } from 'node:test';
import type { TestContext } from 'node:test';
import { bindServer } from '@xylem/net';
import { operation } from '@xylem/operations/operation';
import { AdminService } from '@xylem/wire/admin';
import { Dispatcher } from '../dispatcher.ts';
import { RegistryHttpServer } from './http-server.ts';

/** Serves two routes to an administrator, whose standing the test can change through `state`. */
async function serve(t: TestContext) {
  const state = { isAdmin: true, refusal: undefined as string | undefined, notAfterMs: Infinity, calls: 0 };
  const declared = {
    caller: 'admin',
    viaRootProxy: 'never',
    handle: () => ({ removed: ++state.calls > 0, warnings: [] }),
  } as const;
  const operations = [
    operation(AdminService.removeUser, { ...declared, route: 'POST /v1/things' }),
    operation(AdminService.removeToken, { ...declared, route: 'DELETE /v1/things' }),
  ];
  const services = {
    settings: {},
    rollbacks: {},
    revoked: { keepConnected: (_, response) => response },
    confirmations: { wait: () => undefined },
    domain: 'xylem.internal',
    activePolicy: { isAdmin: () => state.isAdmin },
    callers: { refusal: () => state.refusal, issuerRefusal: () => undefined, isDeactivated: () => false },
    audit: { record: () => undefined },
  };
  const onError = (_where: string, cause: unknown): void => assert.ifError(cause);
  const dispatcher = new Dispatcher(operations, services as never, { onError, onAnswer: () => undefined });
  const http = new RegistryHttpServer(dispatcher, onError);
  const peer = {
    address: '127.0.0.1:1',
    uris: ['spiffe://xylem.internal/user/ada'],
    notBeforeMs: 0,
    get notAfterMs() {
      return state.notAfterMs;
    },
    certificate: undefined,
    onEnding: () => () => undefined,
  };
  const server = createServer((socket) => http.serve(socket, { peer }));
  const port = await bindServer(server, '127.0.0.1:0', 'listen', (detail) => assert.fail(detail));
  t.after(() => {
    http.close();
    server.close();
  });
  const start = (method: string, headers: Readonly<Record<string, string>> = {}): ClientRequest =>
    httpRequest({
      host: '127.0.0.1',
      port,
      method,
      path: '/v1/things',
      headers: { 'content-type': 'application/json', ...headers },
    });
  return { state, start };
}

async function finish(request: ClientRequest, body: string): Promise<number | undefined> {
  const [response] = (await once(request.end(body), 'response')) as [IncomingMessage];
  return response.resume().statusCode;
}

describe('the JSON API of a registry', () => {
  for (const [what, change, status] of [
    ['is still an administrator', {}, 200],
    ['is no longer an administrator', { isAdmin: false }, 403],
    ['was revoked', { refusal: 'its certificate was revoked' }, 401],
    ['has an expired certificate', { notAfterMs: 1 }, 401],
  ] as const) {
    it(`answers ${status} to a caller who ${what} when the body arrives`, async (t) => {
      const { state, start } = await serve(t);
      const request = start('POST', { expect: '100-continue' });
      await once(request, 'continue');
      Object.assign(state, change);
      assert.deepEqual([await finish(request, '{}'), state.calls], [status, status === 200 ? 1 : 0]);
    });
  }

  for (const [what, headers, status, code] of [
    ['is just too large', { padding: 'x'.repeat(8_192) }, 431, 'headers-too-large'],
    ['is far too large', { padding: 'x'.repeat(500_000) }, 431, 'headers-too-large'],
    ['is malformed', { 'content-length': 'many' }, 400, 'invalid'],
  ] as const) {
    it(`answers ${status} if the request head ${what}`, async (t) => {
      const { state, start } = await serve(t);
      const [response] = (await once(start('DELETE', headers).end(), 'response')) as [IncomingMessage];
      assert.deepEqual([response.statusCode, state.calls], [status, 0]);
      assert.partialDeepStrictEqual(await json(response), { code });
    });
  }

  it('names the missing credential in the challenge of a 401', async (t) => {
    for (const change of [{ refusal: 'its certificate was revoked' }, { notAfterMs: 1 }]) {
      const { state, start } = await serve(t);
      Object.assign(state, change);
      const [response] = (await once(start('DELETE').end(), 'response')) as [IncomingMessage];
      assert.equal(response.resume().headers['www-authenticate'], 'ClientCertificate');
    }
  });

  it('refuses a body that would be ignored, because it may be meant to narrow a deletion', async (t) => {
    const { state, start } = await serve(t);
    assert.deepEqual([await finish(start('DELETE', { 'content-length': '2' }), '{}'), state.calls], [400, 0]);
    assert.deepEqual([await finish(start('DELETE'), ''), state.calls], [200, 1]);
  });
});

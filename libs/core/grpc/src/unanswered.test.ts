import assert from 'node:assert/strict';
import { test } from 'node:test';
import { status as Status } from '@grpc/grpc-js';
import { StatusError } from './errors.ts';
import { JsonGateway } from './json/gateway.ts';

const ADMIN = '/xylem.admin.v1.AdminService';
const gateway = new JsonGateway({
  routes: [
    { route: 'GET /v1/policy', path: `${ADMIN}/GetPolicy` },
    { route: 'PUT /v1/policy', path: `${ADMIN}/SetPolicy` },
  ],
  notFound: '',
  onError: (_where, cause) => assert.ifError(cause),
});

for (const [method, body, reason, code] of [
  ['PUT', '{}', 'unanswered', 'outcome-unknown'],
  ['PUT', '{}', undefined, 'unavailable'],
  ['PUT', '{"checkOnly":true}', 'unanswered', 'unavailable'],
  ['GET', '', 'unanswered', 'unavailable'],
] as const)
  test(`the JSON API answers ${method} ${body} with ${code} after an outage with the reason ${reason}`, async () => {
    const fail = (): Promise<never> => Promise.reject(new StatusError(Status.UNAVAILABLE, 'lost', { reason }));
    const request = { method, url: '/v1/policy', body: async () => Buffer.from(body) };
    const { status, headers, text } = await gateway.answer(request, () => fail);
    assert.deepEqual([status, JSON.parse(text).code, 'retry-after' in headers], [503, code, code === 'unavailable']);
  });

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ROOT_PROXY_ROUTES } from '@xylem/grpc/json';
import { listJsonRoutes } from '@xylem/proxy/operations/operation';
import { OPERATIONS } from './operation-table.ts';

test('the CLI and the registry know exactly the JSON routes that root proxies declare', () => {
  assert.deepEqual(ROOT_PROXY_ROUTES, listJsonRoutes(OPERATIONS));
});

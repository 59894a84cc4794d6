import assert from 'node:assert/strict';
import { test } from 'node:test';
import { listJsonRoutes } from '@xylem/proxy/operations/operation';
import { OPERATIONS } from '@xylem/root-proxy/api';
import { ROOT_PROXY_ROUTES } from './root-proxy-routes.ts';

test('the CLI knows exactly the JSON routes that root proxies declare', () => {
  assert.deepEqual(ROOT_PROXY_ROUTES, listJsonRoutes(OPERATIONS));
});

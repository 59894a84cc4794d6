import assert from 'node:assert/strict';
import { test } from 'node:test';
import { toRootProxyError } from '@xylem/client/cluster/root-proxy-client';
import { StatusError } from '@xylem/grpc';
import { explainFailure } from './traffic.ts';

const [PERMISSION_DENIED, UNIMPLEMENTED] = [7, 12];

test('a root proxy of an earlier release is not mistaken for a wrong address', () => {
  const explain = (code: number): string => explainFailure(toRootProxyError(new StatusError(code, 'only auditors')));
  assert.equal(explain(UNIMPLEMENTED), 'the root proxy counts no requests until it is upgraded');
  assert.match(explain(PERMISSION_DENIED), /only auditors/);
});

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as settle } from 'node:timers/promises';
import { status as Status } from '@grpc/grpc-js';
import { StatusError } from '@xylem/grpc';
import { eventually } from '@xylem/testkit/eventually';
import { WebCertificateReporter } from './web-certificate-reporter.ts';

function open(failures: number[]) {
  const state = { names: ['*.a.test'], sent: [], renew: undefined };
  const link = {
    silence: () => ({}),
    async unary(_method, { names }) {
      state.sent.push(names.join());
      if (failures.length > 0) throw new StatusError(failures.shift(), 'failed');
    },
  };
  const source = {
    describeFiles: () => ({ coveredNames: state.names, notAfterMs: 1 }),
    listWildcards: () => [],
    onFilesChanged: (listener) => (state.renew = listener),
  };
  new WebCertificateReporter(link, source).report();
  return state;
}

test('a failed report is repeated', async () => {
  const { sent } = open([Status.UNAVAILABLE]);
  await eventually(() => sent.length === 2);
});

test('a renewal is reported after the report in progress, also if that one is refused', async () => {
  const state = open([Status.UNIMPLEMENTED]);
  state.names = ['*.b.test'];
  state.renew();
  assert.deepEqual(state.sent, ['*.a.test']);
  await settle();
  assert.deepEqual(state.sent, ['*.a.test', '*.b.test']);
});

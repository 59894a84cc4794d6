import assert from 'node:assert/strict';
import { test } from 'node:test';
import { summarizeDelegatedTarget } from './delegation.ts';
import { KUBERNETES_NODE } from './kubernetes.ts';

test('an HTTP target is shown without SSH accounts', () => {
  const show = (node: string, port: number) =>
    summarizeDelegatedTarget({ leaf: 'berlin', node, port, privileges: ['ops'] });
  assert.equal(show('web', 80), 'web.berlin:80');
  assert.equal(show('web', 2222), 'web.berlin:2222 as ops');
  assert.equal(show(KUBERNETES_NODE, 443), `${KUBERNETES_NODE}.berlin:443 as ops`);
});

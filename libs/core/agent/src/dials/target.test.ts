import assert from 'node:assert/strict';
import { test } from 'node:test';
import { KUBERNETES_NODE } from '@xylem/policy';
import { carry } from '@xylem/wire';
import { NodeList } from '../nodes/list.ts';
import { decodeOpen } from './request.ts';
import { identifyTarget } from './target.ts';

const ports = [{ port: 443, address: '10.0.0.5:443' }];
const nodes = new NodeList(
  [
    { name: 'web', ports },
    { name: KUBERNETES_NODE, ports, isCluster: true },
    { name: 'orders', ports, database: { protocol: 'postgres' } },
  ],
  '',
);

function listProtocols(userRequest?: Partial<carry.UserRequest>): readonly string[] {
  return ['web', KUBERNETES_NODE, 'orders'].map((node) => {
    const request = decodeOpen(carry.Open.fromPartial({ target: { node, port: 443 }, userRequest }), 'p1', false);
    return identifyTarget(request, nodes.find(node, 443), nodes).protocol;
  });
}

test('a client can ask for SSH, but cannot change the protocol of a database or an API server', () => {
  assert.deepEqual(listProtocols(), ['plain', 'kubernetes', 'database']);
  assert.deepEqual(listProtocols({ wantsHostKey: true }), ['ssh', 'kubernetes', 'database']);
  assert.deepEqual(listProtocols({ sshLogin: { login: 'alice', certificate: '' } }), ['ssh', 'kubernetes', 'database']);
});

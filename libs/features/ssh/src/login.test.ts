import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import { connect } from 'node:net';
import { test } from 'node:test';
import { sshPublicKey } from '@xylem/pki';
import ssh2 from 'ssh2';
import { logInToNode } from './login.ts';
import { NodeAuthenticator } from './node-authentication.ts';

test('a node that presents another host key is refused before authentication', async (t) => {
  const [own, attested] = [0, 1].map(() => generateKeyPairSync('ec', { namedCurve: 'P-256' }));
  const onAuthentication = t.mock.fn((attempt) => attempt.accept());
  const server = new ssh2.Server({ hostKeys: [own.privateKey.export({ type: 'sec1', format: 'pem' })] }, (connection) =>
    connection.on('error', () => undefined).on('authentication', onAuthentication),
  );
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close());
  const stream = connect(server.address().port, '127.0.0.1');
  await once(stream, 'connect');
  const node = { stream, hostKey: sshPublicKey(attested.publicKey) };
  await assert.rejects(
    logInToNode(node, 'deploy', undefined, new NodeAuthenticator({ login: 'deploy' })),
    /host key of the node does not match/,
  );
  assert.equal(onAuthentication.mock.callCount(), 0);
});

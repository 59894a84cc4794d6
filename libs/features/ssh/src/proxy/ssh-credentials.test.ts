import assert from 'node:assert/strict';
import { createPublicKey } from 'node:crypto';
import { once } from 'node:events';
import { duplexPair } from 'node:stream';
import { test } from 'node:test';
import { Connection, SocketEndpoint } from '@xylem/connection';
import { SshNodeAuthority, CertificateIssuer, createRootCa, signHostKey } from '@xylem/pki';
import { SshCredentialProvider } from './ssh-credentials.ts';

const DOMAIN = 'xylem.internal';
const TARGET = { leaf: 'berlin', node: 'web', port: 22 };
const HOST_KEY = Buffer.from('a host key');

test('generates a new key for each login and obtains a certificate for it from the registry', async () => {
  const keys: Buffer[] = [];
  const logins = new SshCredentialProvider({
    domain: DOMAIN,
    trust: () => '',
    fetchCertificate: async ({ key, target }) => {
      assert.deepEqual(target, TARGET);
      keys.push(key);
      const grant = { user: 'alice', logins: ['alice'], notBeforeMs: 0, notAfterMs: 1_000 };
      const publicKey = createPublicKey({ key, format: 'der', type: 'spki' });
      const certificate = new SshNodeAuthority(Buffer.alloc(32), 'web.berlin').certify({ ...grant, key: publicKey });
      return { certificate, logins: ['alice'], denial: '' };
    },
  });
  const { key, certificate } = await logins.login('token', TARGET);
  assert.deepEqual(createPublicKey(key).export({ type: 'spki', format: 'der' }), keys[0]);
  assert.match(certificate.toString('latin1', 4), /^ecdsa-sha2-nistp256-cert-v01@openssh\.com/);
});

test('delivers the host key before any server data, and resets a connection that has none', async () => {
  const authority = new CertificateIssuer({ domain: DOMAIN, root: await createRootCa(DOMAIN) });
  const { ca, cert, key } = await authority.issue({ kind: 'agent', leaf: 'berlin', agent: 'a1' }, 60_000);
  const logins = new SshCredentialProvider({
    domain: DOMAIN,
    trust: () => ca,
    fetchCertificate: () => Promise.reject(new Error('not asked')),
  });
  const signature = { entry: 'p1', port: 22, signedAtMs: 0n, nonce: Buffer.alloc(16), signature: Buffer.alloc(0) };
  const open = (first: Buffer) => {
    const [[user, ssh], [node, server]] = [duplexPair(), duplexPair()];
    const told: string[] = [];
    const take = (hostKey: Buffer): void => void told.push(hostKey.toString());
    const nodeSide = logins.server(new SocketEndpoint(node), { who: undefined, signature }, TARGET, take);
    const connection = new Connection(new SocketEndpoint(user), nodeSide);
    server.write(first);
    return { ssh, told, connection };
  };
  const head = signHostKey({ ca, cert, key: key.reveal() }, HOST_KEY, { ...TARGET, nonce: signature.nonce });
  const { ssh, told, connection } = open(Buffer.concat([head, Buffer.from('SSH-2.0')]));
  const [banner] = await once(ssh, 'data');
  assert.deepEqual([told, String(banner)], [[HOST_KEY.toString()], 'SSH-2.0']);
  connection.abort('cancelled', 'the test is over');

  const other = await open(Buffer.from('\0\0\0\x07rubbishSSH-2.0')).connection.closed;
  assert.deepEqual([other.kind, other.reason], ['reset', 'denied']);
  assert.match(other.detail, /^cannot verify the host key/);
});

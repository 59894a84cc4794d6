import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { test } from 'node:test';
import { rootCertificates } from 'node:tls';
import { SessionPeer } from './session-peer.ts';

test("a client keeps the server's certificate, which some versions of Node.js return only once", () => {
  const certificate = new X509Certificate(rootCertificates[0]);
  const chain = [certificate];
  const socket = { authorized: true, isSessionReused: () => false, getPeerX509Certificate: () => chain.pop() };
  assert.deepEqual(new SessionPeer(socket, 'server', undefined, true).certificate, certificate.raw);
});

import assert from 'node:assert/strict';
import { createPublicKey, generateKeyPairSync } from 'node:crypto';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { createSignedDialRequest, verifyDialSignature, signDial, unsignedDial } from './signed-dial.ts';
import { CertificateIssuer } from '../certificates/issuer.ts';
import { createRootCa } from '../certificates/root.ts';

const DOMAIN = 'xylem.internal';
const HOUR_MS = 3_600_000;
const DIAL = { user: 'alice', leaf: 'berlin', node: 'web', port: 80 };
const { privateKey, publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });

test('a dial signature is valid only for its user, root proxy, node and port', () => {
  const signature = signDial(privateKey, unsignedDial('p1', 80), DIAL);
  assert.equal(verifyDialSignature(signature, publicKey, DIAL), true);
  for (const changes of [{ user: 'bob' }, { leaf: 'tokyo' }, { node: 'db' }, { port: 443 }]) {
    assert.equal(verifyDialSignature(signature, publicKey, { ...DIAL, ...changes }), false, JSON.stringify(changes));
  }
  const others = [
    { entry: 'p2' },
    { port: 0 },
    { signedAtMs: signature.signedAtMs + 1n },
    { nonce: Buffer.alloc(16) },
    { nonce: Buffer.alloc(0) },
    { signature: Buffer.alloc(0) },
  ];
  for (const changes of others) {
    assert.equal(
      verifyDialSignature({ ...signature, ...changes }, publicKey, DIAL),
      false,
      Object.keys(changes).join(),
    );
  }
  const { publicKey: stranger } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  assert.equal(verifyDialSignature(signature, stranger, DIAL), false);
});

test('a signature without a port is valid for the only port of the node', () => {
  const signature = signDial(privateKey, unsignedDial('p1', 0), DIAL);
  assert.equal(verifyDialSignature(signature, publicKey, DIAL), true);
});

test('arbitrary signature bytes are rejected without throwing', async () => {
  const bytes = fc.uint8Array({ maxLength: 100 }).map((each) => Buffer.from(each));
  const shown = fc.record({
    entry: fc.string(),
    port: fc.constantFrom(0, 80),
    signedAtMs: fc.bigInt({ min: 0n, max: 2n ** 64n - 1n }),
    nonce: fc.constant(Buffer.alloc(16)),
    signature: bytes,
  });
  await fc.assert(fc.property(shown, (signature) => !verifyDialSignature(signature, publicKey, DIAL)));
});

test('only a user certificate can sign dials', async () => {
  const authority = new CertificateIssuer({ domain: DOMAIN, root: await createRootCa(DOMAIN) });
  const alice = await authority.issue({ kind: 'user', user: 'alice' }, HOUR_MS);
  const asked = createSignedDialRequest({ ...alice, key: alice.key.reveal() }, DOMAIN, 'p1', DIAL);
  assert.ok(typeof asked !== 'string' && asked.signature !== undefined);
  assert.equal(asked.who?.$case, 'certificate');
  assert.equal(verifyDialSignature(asked.signature, createPublicKey(alice.cert), DIAL), true);
  const proxy = await authority.issue({ kind: 'proxy', proxy: 'p1' }, HOUR_MS);
  const refused = createSignedDialRequest({ ...proxy, key: proxy.key.reveal() }, DOMAIN, 'p1', DIAL);
  assert.ok(typeof refused === 'string');
  assert.match(refused, /expected a user certificate/);
});

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CertificateIssuer } from '../certificates/issuer.ts';
import { createRootCa } from '../certificates/root.ts';
import type { Identity } from '../certificates/identity.ts';
import { signHostKey, verifyHostKey } from './host-key.ts';

const DOMAIN = 'xylem.internal';
const KEY = Buffer.from('\0\0\0\x0bssh-ed25519', 'latin1');
const DIAL = { leaf: 'berlin', node: 'web', port: 22, nonce: Buffer.alloc(16, 1) };

test('A37: a host key is valid only if an agent of that leaf cluster signed it for this dial', async () => {
  const authority = new CertificateIssuer({ domain: DOMAIN, root: await createRootCa(DOMAIN) });
  const said = async (identity: Identity, dial = DIAL): Promise<Buffer> => {
    const { ca, cert, key } = await authority.issue(identity, 3_600_000);
    return signHostKey({ ca, cert, key: key.reveal() }, KEY, dial).subarray(4);
  };
  const heard = (message: Uint8Array): Buffer | string => verifyHostKey(message, authority.ca, DOMAIN, DIAL);
  const agent: Identity = { kind: 'agent', leaf: 'berlin', agent: 'a1' };
  assert.deepEqual(heard(await said(agent)), KEY);

  const refused = /^(?:cannot verify the host key|the host key is not signed by an agent)/;
  assert.match(String(heard(await said({ kind: 'proxy', proxy: 'p1' }))), refused, 'a root proxy speaks for itself');
  assert.match(String(heard(await said({ ...agent, leaf: 'tokyo' }))), refused, 'another leaf cluster');
  for (const change of [{ node: 'db' }, { port: 2222 }, { nonce: Buffer.alloc(16, 2) }]) {
    assert.match(String(heard(await said(agent, { ...DIAL, ...change }))), refused, JSON.stringify(change));
  }
  const changed = Buffer.from(await said(agent));
  changed.write('X', changed.indexOf('ssh-ed25519'));
  assert.match(String(heard(changed)), refused, 'another key in a message that was signed');
  assert.match(String(heard(Buffer.from('rubbish'))), refused);
});

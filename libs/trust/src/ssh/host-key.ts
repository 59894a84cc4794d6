import { createPrivateKey, sign, verify } from 'node:crypto';
import type { Target } from '@xylem/base';
import { carry } from '@xylem/wire';
import { derOfPem } from '../certificates/pem.ts';
import type { TlsMaterial } from '../credentials/tls-material.ts';
import { verifyCertificate } from '../certificates/verified-certificate.ts';

/** The dial that a host key is vouched for. */
export interface VouchedDial extends Target {
  /** Of the user's signature, so that the agent's answer is good for this dial alone. */
  readonly nonce: Uint8Array;
}

/** What a leaf agent says ahead of the node's bytes. @param own The agent's. */
export function signHostKey(own: TlsMaterial, key: Uint8Array, dial: VouchedDial): Buffer {
  const message = carry.SshHostKey.encode({
    key: Buffer.from(key),
    certificate: { certificates: [...derOfPem(own.cert)] },
    signature: sign('sha256', signedText(key, dial), createPrivateKey(own.key)),
  }).finish();
  const length = Buffer.alloc(4);
  length.writeUInt32BE(message.length);
  return Buffer.concat([length, message]);
}

/**
 * The node's host key, as an agent of its leaf cluster sees it; or one line on why this is no such thing.
 *
 * @param message Without its length.
 * @param trust PEM of the roots that are trusted.
 */
export function verifyHostKey(message: Uint8Array, trust: string, domain: string, dial: VouchedDial): Buffer | string {
  const { key, certificate, signature } = decode(message);
  const shown = verifyCertificate(certificate?.certificates[0], trust, Date.now(), { domain, eku: 'client' });
  if (shown.kind === 'problem') return `the host key is not vouched for: ${shown.detail}`;
  const { identity, publicKey } = shown;
  const isAgent = identity.kind === 'agent' && identity.leaf === dial.leaf;
  if (isAgent && verify('sha256', signedText(key, dial), publicKey, signature)) return Buffer.from(key);
  return `the host key is not vouched for by an agent of ${dial.leaf}`;
}

function decode(message: Uint8Array): carry.SshHostKey {
  try {
    return carry.SshHostKey.decode(message);
  } catch {
    return carry.SshHostKey.fromPartial({});
  }
}

/** docs/reference/protocol.md */
function signedText(key: Uint8Array, { leaf, node, port, nonce }: VouchedDial): Buffer {
  const fields = ['xylem-host-key-1', leaf, node, port, Buffer.from(nonce).toString('hex')];
  return Buffer.from([...fields, Buffer.from(key).toString('base64')].join('\n'));
}

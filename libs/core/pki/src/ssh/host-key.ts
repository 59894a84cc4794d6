import { createPrivateKey, sign, verify } from 'node:crypto';
import type { Target } from '@xylem/base';
import { carry } from '@xylem/wire';
import { pemToDer } from '../certificates/pem.ts';
import type { TlsMaterial } from '../credentials/tls-material.ts';
import { verifyCertificate } from '../certificates/verified-certificate.ts';
import { sshString } from './wire.ts';

/** The dial for which an agent attests a host key. */
export interface AttestedDial extends Target {
  /** The nonce of the user's dial signature, which binds the attestation to this dial. */
  readonly nonce: Uint8Array;
}

/**
 * Builds the signed, length-prefixed host key message that an agent sends before the node's data.
 *
 * @param own The agent's credentials.
 */
export function signHostKey(own: TlsMaterial, key: Uint8Array, dial: AttestedDial): Buffer {
  const message = carry.SshHostKey.encode({
    key: Buffer.from(key),
    certificate: { certificates: [...pemToDer(own.cert)] },
    signature: sign('sha256', signedText(key, dial), createPrivateKey(own.key)),
  }).finish();
  return sshString(message);
}

/**
 * Returns the node's host key if an agent of its leaf cluster signed it, otherwise a one-line error message.
 *
 * @param message The host key message without its length prefix.
 * @param trust The trusted roots, as PEM.
 */
export function verifyHostKey(message: Uint8Array, trust: string, domain: string, dial: AttestedDial): Buffer | string {
  const { key, certificate, signature } = decode(message);
  const verified = verifyCertificate(certificate?.certificates[0], trust, Date.now(), { domain, eku: 'client' });
  if (verified.kind === 'problem') return `cannot verify the host key: ${verified.detail}`;
  const { identity, publicKey } = verified;
  const isAgent = identity.kind === 'agent' && identity.leaf === dial.leaf;
  if (isAgent && verify('sha256', signedText(key, dial), publicKey, signature)) return Buffer.from(key);
  return `the host key is not signed by an agent of ${dial.leaf}`;
}

function decode(message: Uint8Array): carry.SshHostKey {
  try {
    return carry.SshHostKey.decode(message);
  } catch {
    return carry.SshHostKey.fromPartial({});
  }
}

/** Builds the signed bytes, as specified in docs/reference/protocol.md. */
function signedText(key: Uint8Array, { leaf, node, port, nonce }: AttestedDial): Buffer {
  const fields = ['xylem-host-key-1', leaf, node, port, Buffer.from(nonce).toString('hex')];
  return Buffer.from([...fields, Buffer.from(key).toString('base64')].join('\n'));
}

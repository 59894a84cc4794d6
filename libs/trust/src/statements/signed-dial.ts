import { createPrivateKey, randomBytes, sign, verify } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import type { Target } from '@xylem/base';
import type { carry } from '@xylem/wire';
import { parseIdentity } from '../certificates/identity.ts';
import { derOfPem } from '../certificates/pem.ts';
import type { TlsMaterial } from '../credentials/tls-material.ts';
import { readOwnUris } from '../certificates/verified-certificate.ts';

/** The connection, by the nonce of the dial that began it, and which try to go on with it this is. */
type ResumedDial = Pick<carry.Resume, 'connection' | 'attempt'>;

/** What a user asks for. */
export interface WantedDial extends Target {
  readonly user: string;
  /** The connection is there already, and goes on. */
  readonly resumes?: ResumedDial | undefined;
}

/** A signed dial counts for so long after it was signed, and CLOCK_TOLERANCE_MS earlier and later. */
export const SIGNED_DIAL_MS = 30_000;
const NONCE_BYTES = 16;

/** Of a dial that a root proxy asks for on its own lane, by a session of its own. */
const NOT_SIGNED = Buffer.alloc(0);

/** What names one dial, without a signature. @param entry The root proxy that the user is connected to. */
export function unsignedDial(entry: string, port: number, nowMs = Date.now()): carry.DialSignature {
  return { entry, port, signedAtMs: BigInt(nowMs), nonce: randomBytes(NONCE_BYTES), signature: NOT_SIGNED };
}

export function isUnsigned({ signature }: carry.DialSignature): boolean {
  return signature.length === 0;
}

/**
 * Signs for one dial, so that root proxies on the way can show the leaf agent that it is wanted, and nothing else. Takes 35 us.
 *
 * @param key P-256: of the user's certificate or session.
 */
export function signDial(key: KeyObject, unsigned: carry.DialSignature, dial: WantedDial): carry.DialSignature {
  return { ...unsigned, signature: sign('sha256', signedText(unsigned, dial), key) };
}

/**
 * Whether this key signed for this dial. When it was signed, and whether for the first time, is for the caller to check. Takes 90 us.
 *
 * @param dial As it is to be made: a signature that names no port counts for the node's only one.
 */
export function isSignedDial(signature: carry.DialSignature, key: KeyObject, dial: WantedDial): boolean {
  if (signature.nonce.length !== NONCE_BYTES) return false;
  if (signature.port !== 0 && signature.port !== dial.port) return false;
  return verify('sha256', signedText(signature, dial), key, signature.signature);
}

/** docs/reference/protocol.md. Names hold no line feed, so that no two dials have the same text. */
function signedText(
  { entry, port, signedAtMs, nonce }: Omit<carry.DialSignature, 'signature'>,
  { user, leaf, node, resumes }: WantedDial,
): Buffer {
  const lines = ['xylem-dial-1', user, entry, leaf, node, port, signedAtMs, nonce.toString('hex')];
  if (resumes !== undefined) lines.push(resumes.connection.toString('hex'), resumes.attempt);
  return Buffer.from(lines.join('\n'), 'utf8');
}

/** A user's own certificate and key, ready to sign. */
interface Signer {
  readonly domain: string;
  readonly user: string;
  readonly key: KeyObject;
  readonly certificates: readonly Buffer[];
}

/** Reading them takes longer than all else of a dial. */
const signers = new WeakMap<TlsMaterial, Signer>();

/**
 * What a user's client sends with a dial: its certificates and its signature.
 *
 * @returns One line on why this certificate cannot ask for dials, instead.
 */
export function askForDial(
  own: TlsMaterial,
  domain: string,
  entry: string,
  target: Omit<WantedDial, 'user'>,
): carry.UserRequest | string {
  const known = signers.get(own);
  const signer = known?.domain === domain ? known : readSigner(own, domain);
  if (typeof signer === 'string') return signer;
  signers.set(own, signer);
  const { user, key, certificates } = signer;
  return {
    who: { $case: 'certificate', value: { certificates: [...certificates] } },
    signature: signDial(key, unsignedDial(entry, target.port), { ...target, user }),
  };
}

/** Returns what is wrong when they are no user's. */
function readSigner(own: TlsMaterial, domain: string): Signer | string {
  const uris = readOwnUris(own.cert);
  const identity = 'kind' in uris ? uris : parseIdentity(uris, domain);
  if (identity.kind === 'problem') return identity.detail;
  if (identity.kind !== 'user') return `the certificate is that of a ${identity.kind}, not of a user`;
  const key = createPrivateKey(own.key);
  if (key.asymmetricKeyDetails?.namedCurve !== 'prime256v1') return "the certificate's key is not ECDSA P-256";
  return { domain, user: identity.user, key, certificates: [...derOfPem(own.cert)] };
}

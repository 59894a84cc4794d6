/** The client's side of SCRAM-SHA-256 (RFC 5802, RFC 7677), with `tls-server-end-point` binding (RFC 5929). */
import { createHmac, hash, pbkdf2, randomBytes, timingSafeEqual } from 'node:crypto';
import type { X509Certificate } from 'node:crypto';
import { promisify } from 'node:util';
import { BoundedMap } from '@xylem/base/bounded-map';

const MECHANISM = 'SCRAM-SHA-256';
const ITERATIONS = 4096;
const MAX_ITERATIONS = 1_000_000;
const MAPPED_TO_NOTHING = /[\u00AD\u1806\u2060\uFEFF]|\u034F|[\u180B-\u180D]|\u200C|\u200D|[\uFE00-\uFE0F]/gu;
const PROHIBITED = /[\p{C}\u2028\u2029\u2FF0-\u2FFB\uFFFC\uFFFD\u{1F000}-\u{1FFFF}]|\u0340|\u0341/u;
const RIGHT_TO_LEFT = /(?![\p{M}\p{N}])[\u05BE-\u07B1\uFB1D-\uFDFC\uFE70-\uFEFC]/u;
/** Caches PBKDF2 results, which would otherwise be the agent's largest cost in a repeat login. */
const saltedPasswords = new BoundedMap<string, Buffer>(1024);

/**
 * Returns the SCRAM verifier of a password. The salt is derived from the password, so that every agent computes the
 * same verifier. The password must therefore be random.
 */
export async function createVerifier(password: string): Promise<string> {
  const salt = hmac(password, 'salt').toString('base64', 0, 16);
  const { clientKey, serverKey } = await deriveKeys(password, salt, ITERATIONS);
  return `${MECHANISM}$${ITERATIONS}:${salt}$${hash('sha256', clientKey, 'base64')}:${serverKey.toString('base64')}`;
}

export class ScramExchange {
  readonly mechanism: string;
  readonly firstMessage: Buffer;
  isServerVerified = false;
  readonly #nonce = randomBytes(18).toString('base64');
  readonly #binding: Buffer;
  #expected: Buffer | undefined;

  constructor(offered: readonly string[], certificate: X509Certificate | undefined) {
    const digest = certificate === undefined ? undefined : hashCertificate(certificate);
    const isBound = digest !== undefined && offered.includes(`${MECHANISM}-PLUS`);
    this.mechanism = isBound ? `${MECHANISM}-PLUS` : MECHANISM;
    if (!offered.includes(this.mechanism))
      throw new Error(`the server offers only ${offered.join(' ').trim()}; use scram-sha-256 in pg_hba.conf`);
    // The `y` flag lets the server detect that its offer of channel binding was stripped in transit.
    const header = isBound ? 'p=tls-server-end-point,,' : digest === undefined ? 'n,,' : 'y,,';
    this.#binding = Buffer.concat([Buffer.from(header), ...(isBound ? [digest] : [])]);
    this.firstMessage = Buffer.from(`${header}n=,r=${this.#nonce}`);
  }

  async answer(challenge: string, password: string): Promise<Buffer> {
    const [, nonce = '', salt = '', iterations] = /^r=([^,]+),s=([^,]+),i=([1-9]\d*)(?:,|$)/.exec(challenge) ?? [];
    if (!nonce.startsWith(this.#nonce)) throw new Error("the server's SCRAM challenge is malformed");
    if (Number(iterations) > MAX_ITERATIONS)
      throw new Error(`the server asks for ${iterations} SCRAM iterations, and the limit is ${MAX_ITERATIONS}`);
    const { clientKey, serverKey } = await deriveKeys(password, salt, Number(iterations));
    const final = `c=${this.#binding.toString('base64')},r=${nonce}`;
    const transcript = `n=,r=${this.#nonce},${challenge},${final}`;
    const signature = hmac(hash('sha256', clientKey, 'buffer'), transcript);
    const proof = Buffer.from(clientKey.map((byte, index) => byte ^ signature.readUInt8(index)));
    this.#expected = Buffer.from(`v=${hmac(serverKey, transcript).toString('base64')}`);
    return Buffer.from(`${final},p=${proof.toString('base64')}`);
  }

  verify(final: Buffer): void {
    this.isServerVerified = this.#expected?.length === final.length && timingSafeEqual(this.#expected, final);
  }
}

/** Returns undefined if the name of the signature algorithm has no hash function, as with Ed25519 and RSA-PSS. */
function hashCertificate(certificate: X509Certificate): Buffer | undefined {
  const name = /(?:md5|sha(?:1|224|256|384|512))(?=with|$)/.exec(
    certificate.signatureAlgorithm?.toLowerCase() ?? '',
  )?.[0];
  if (name === undefined) return undefined;
  return hash(name === 'md5' || name === 'sha1' ? 'sha256' : name, certificate.raw, 'buffer');
}

async function deriveKeys(
  password: string,
  salt: string,
  iterations: number,
): Promise<{ clientKey: Buffer; serverKey: Buffer }> {
  const id = hash('sha256', `${iterations},${salt},${password}`);
  const salted =
    saltedPasswords.get(id) ??
    (await promisify(pbkdf2)(normalize(password), Buffer.from(salt, 'base64'), iterations, 32, 'sha256'));
  saltedPasswords.set(id, salted);
  return { clientKey: hmac(salted, 'Client Key'), serverKey: hmac(salted, 'Server Key') };
}

/** Approximates SASLprep (RFC 4013). Like the server, it leaves a password with prohibited characters unchanged. */
function normalize(password: string): string {
  const mapped = password.replaceAll(/[\p{Zs}\u200B]/gu, ' ').replaceAll(MAPPED_TO_NOTHING, '');
  return mapped === '' || PROHIBITED.test(mapped) || mixesDirections(mapped) ? password : mapped.normalize('NFKC');
}

/** Whether the text violates the rules for bidirectional characters in RFC 3454, section 6. */
function mixesDirections(text: string): boolean {
  if (!RIGHT_TO_LEFT.test(text)) return false;
  return [text.charAt(0), text.slice(-1), ...(text.match(/\p{L}/gu) ?? [])].some((each) => !RIGHT_TO_LEFT.test(each));
}

function hmac(key: Buffer | string, text: string): Buffer {
  return createHmac('sha256', key).update(text).digest();
}

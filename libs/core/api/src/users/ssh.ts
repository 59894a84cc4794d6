/** Requests for SSH certificates, and for signatures of logins to port-bound accounts. */
import * as z from 'zod';
import { readIdentityDirectory } from '@xylem/pki';
import type { EnrolmentAddress, TlsMaterial } from '@xylem/pki';
import { sendSignedRequest, sendSignedRequestTo, tryEachAddress } from '../joining/enrolment.ts';
import type { HttpProxyResolver } from '../joining/enrolment.ts';

export const SSH_PATH = '/v1/ssh';

const LINE = /^[\x20-\x7e]{0,4000}$/;
const accounts = z.array(z.string().regex(/^[^\p{C}\p{Zl}\p{Zp}]{0,4000}$/u));

/**
 * The accounts that the user may use on this port but not on the node's other SSH servers. A certificate from the
 * node's CA would be valid on all of those servers, so the user never holds the private key of such a certificate.
 */
export const portBoundSchema = z.object({
  logins: accounts,
  /** A certificate for the user's own key, issued by this port's CA. */
  certificate: z.string().regex(LINE),
  /**
   * A certificate issued by the node's CA. It certifies the key that the registry uses to sign authentication requests
   * for the SSH server on this port. See `SshLoginSigner`.
   */
  signerCertificate: z.string().regex(LINE),
});

const responseSchema = z.object({
  certificate: z.string().regex(LINE),
  logins: accounts,
  notAfterMs: z.int(),
  authorities: z.array(z.string().regex(LINE)),
  denial: z.string().regex(LINE),
  /** The CA keys that apply only to this port. */
  portAuthorities: z.array(z.string().regex(LINE)).optional(),
  portBound: portBoundSchema.optional(),
  /** If the login is denied, the rule under which the user can request access. */
  requestable: z.object({ rule: z.string().regex(LINE), maxDurationMs: z.int() }).optional(),
});

/** The registry's response to an SSH certificate request for one node. */
export type SshCertificateResponse = z.output<typeof responseSchema>;

/**
 * Requests an SSH certificate for the login key in `directory`. Rejects with an EnrolmentError, or with a KeyFileError
 * if the user is not logged in.
 *
 * @param target The SSH server, such as `web.berlin:22`.
 */
export async function requestSshCertificate(
  directory: string,
  target: string,
  proxyFor: HttpProxyResolver = () => undefined,
): Promise<SshCertificateResponse> {
  return sendSignedRequest(readIdentityDirectory(directory), SSH_PATH, target, responseSchema, proxyFor);
}

export const SSH_LOGINS_PATH = '/v1/ssh/logins';
/** Targets per request. Keeps the body within the registry's size limit even with the longest target names. */
const MAX_LOGIN_TARGETS = 25;

export const sshLoginsRequestSchema = z.strictObject({ targets: z.array(z.string()).max(MAX_LOGIN_TARGETS) });

/**
 * Returns the user's default account on each target, or an empty string where the policy grants none. No certificate is
 * issued. Rejects like `requestSshCertificate`.
 */
export async function requestDefaultSshLogins(
  directory: string,
  targets: readonly string[],
  proxyFor: HttpProxyResolver,
): Promise<readonly string[]> {
  const identity = readIdentityDirectory(directory);
  const logins: string[] = [];
  for (let start = 0; start < targets.length; start += MAX_LOGIN_TARGETS) {
    const batch = targets.slice(start, start + MAX_LOGIN_TARGETS);
    const [text, response] = [JSON.stringify({ targets: batch }), z.object({ logins: accounts.length(batch.length) })];
    logins.push(...(await sendSignedRequest(identity, SSH_LOGINS_PATH, text, response, proxyFor)).logins);
  }
  return logins;
}

export const SSH_SIGN_PATH = '/v1/ssh/sign';

export const sshSignRequestSchema = z.strictObject({
  /** Such as `web.berlin:2222`. */
  target: z.string().max(300),
  /** The agent's attestation of the server's host key, and the nonce of the dial that the attestation is bound to. */
  attestation: z.base64(),
  nonce: z.base64().max(64),
  /** The bytes to sign (RFC 4252, section 7). */
  data: z.base64(),
});

export type SshSignRequest = z.output<typeof sshSignRequestSchema>;

/** Asks a registry to sign an SSH authentication request. Rejects like `requestSshCertificate`. */
export async function requestSshSignature(
  directory: string,
  request: SshSignRequest,
  proxyFor: HttpProxyResolver,
): Promise<Buffer> {
  const response = z.object({ signature: z.base64() });
  const identity = readIdentityDirectory(directory);
  const { signature } = await sendSignedRequest(identity, SSH_SIGN_PATH, JSON.stringify(request), response, proxyFor);
  return Buffer.from(signature, 'base64');
}

export const SSH_RECORDED_PATH = '/v1/ssh/recorded';

export const sshRecordedRequestSchema = z.strictObject({
  /** Such as `web.berlin:22`. */
  target: z.string().max(300),
  /** The user's certificate for the node, in the one-line format. */
  ticket: z.string().regex(LINE),
  login: z.string().max(256),
  /** The P-256 public key to certify, as DER. */
  key: z.base64().max(200),
});

export type SshRecordedRequest = z.output<typeof sshRecordedRequestSchema>;

const recordedResponseSchema = responseSchema.pick({ certificate: true, notAfterMs: true });

/** Exchanges a user's recording ticket for a certificate with which the agent logs in. Rejects with an EnrolmentError. */
export function requestRecordedSshCertificate(
  addresses: readonly EnrolmentAddress[],
  agent: { readonly domain: string; readonly material: TlsMaterial },
  request: SshRecordedRequest,
): Promise<z.output<typeof recordedResponseSchema>> {
  const text = JSON.stringify(request);
  return tryEachAddress(addresses, (to) =>
    sendSignedRequestTo(to, agent, SSH_RECORDED_PATH, text, recordedResponseSchema),
  );
}

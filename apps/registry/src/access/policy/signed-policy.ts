/**
 * Signs the policies in the audit log, so that a restore can tell them from forgeries. The keys are derived from the CA,
 * so every backup holds them. See docs/internals/decisions/restore.md.
 */
import { createHmac, hash, timingSafeEqual } from 'node:crypto';
import { TRUST_KEY, decodeTrust, deriveSecret } from '@xylem/pki';
import { HIDDEN_HEADER_VALUE, replaceHeaderValues } from '@xylem/policy';
import type { RequestHeader } from '@xylem/policy';
import * as z from 'zod';
import { deriveRootSecret } from '../../certificates/ca/keyring.ts';
import { isCompromised, openRetiredRoots } from '../../certificates/ca/retired-roots.ts';
import { findSshSecret } from '../../certificates/ca/ssh-secrets.ts';
import type { Roots } from '../../certificates/ca/ssh-secrets.ts';
import type { PolicyRecord } from '../../store/records/policy-record.ts';
import type { RegistryStore } from '../../store/registry-store.ts';

const signedPolicy = z.object({
  /** The text, without the values of request headers. */
  yaml: z.string(),
  proof: z.object({
    version: z.int(),
    setBy: z.string(),
    setAtMs: z.int(),
    /** The ID of the stored text, which differs for each attempt to store a policy. */
    text: z.string(),
    /** Set if a restore put the policy into effect. */
    restoredAtMs: z.int().optional(),
    /** A keyed digest of each hidden value, for each key. */
    headers: z.array(z.string()),
    /** One for each key. */
    signatures: z.array(z.string()),
  }),
});

/** The `change` of the events `policy.set` and `backup.restored`. */
export type SignedPolicy = z.output<typeof signedPolicy>;

export interface VerifiedPolicy extends SignedPolicy {
  /** Whether the policy had this value where the log hides one. */
  readonly hides: (header: RequestHeader) => boolean;
}

type Unsigned = Omit<SignedPolicy['proof'], 'signatures'>;

/**
 * Returns a key for each trusted root, and one for the secret that a routine rotation passes on, which a backup from
 * before the rotation holds. Keys that the thief of a distrusted root would know are omitted.
 */
export function listPolicyKeys({ trust, retired }: Roots): readonly Buffer[] {
  const stolen = new Set(retired.filter(isCompromised).map(({ fingerprint }) => fingerprint));
  const ofRoots = trust.roots.map((root) => ({
    secret: deriveRootSecret(root).toString('base64'),
    roots: [root.fingerprint],
  }));
  const usable = [findSshSecret({ trust, retired }), ...ofRoots].filter(({ roots }) =>
    roots.every((root) => !stolen.has(root)),
  );
  return [...new Set(usable.map(({ secret }) => secret))].map((secret) =>
    deriveSecret(Buffer.from(secret, 'base64'), 'xylem-logged-policy'),
  );
}

/** Reads the keys from the store, because the first policy is set before the mirror has loaded. */
export async function readPolicyKeys(store: RegistryStore): Promise<readonly Buffer[]> {
  const [{ record: trust }, retired] = await Promise.all([
    store.read(TRUST_KEY, decodeTrust),
    openRetiredRoots(store).list(),
  ]);
  return trust === undefined ? [] : listPolicyKeys({ trust, retired });
}

export function signPolicy(
  keys: readonly Buffer[],
  { yaml: full, version, setBy, setAtMs, text }: Omit<PolicyRecord, 'history'>,
  restoredAtMs?: number,
): SignedPolicy {
  const headers: string[] = [];
  const yaml = replaceHeaderValues(full, (header) => {
    headers.push(...keys.map((key) => digestHeader(key, text, header)));
    return HIDDEN_HEADER_VALUE;
  });
  const proof = { version, setBy, setAtMs, text, ...(restoredAtMs !== undefined && { restoredAtMs }), headers };
  return { yaml, proof: { ...proof, signatures: keys.map((key) => sign(key, yaml, proof)) } };
}

/** Returns undefined unless one of the keys has signed the change. */
export function verifyPolicy(keys: readonly Buffer[], change: unknown): VerifiedPolicy | undefined {
  const { data } = signedPolicy.safeParse(change);
  if (data === undefined) return undefined;
  const { yaml, proof } = data;
  const key = keys.find((each) => {
    const expected = hash('sha256', sign(each, yaml, proof), 'buffer');
    return proof.signatures.some((given) => timingSafeEqual(hash('sha256', given, 'buffer'), expected));
  });
  const headers = new Set(proof.headers);
  return key && { ...data, hides: (header) => headers.has(digestHeader(key, proof.text, header)) };
}

function sign(key: Buffer, yaml: string, { version, setBy, setAtMs, text, restoredAtMs, headers }: Unsigned): string {
  return authenticate(key, ['policy', version, setBy, setAtMs, text, restoredAtMs, headers, yaml]);
}

/** The ID of the text keeps auditors from seeing whether a value has changed. */
function digestHeader(key: Buffer, text: string, { host, name, value }: RequestHeader): string {
  return authenticate(key, ['header', text, host, name, value]);
}

function authenticate(key: Buffer, fields: readonly unknown[]): string {
  return createHmac('sha256', key).update(JSON.stringify(fields)).digest('base64url');
}

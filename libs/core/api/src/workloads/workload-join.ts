/** The client side of joining with an ID token. See "Workloads" in docs/reference/protocol.md. */
import {
  createCsr,
  getOrCreateNextKey,
  hasIdentity,
  installIdentity,
  prepareIdentityDirectory,
  readIdentityDirectory,
} from '@xylem/pki';
import type { EnrolmentAddress, StoredIdentity, Secret } from '@xylem/pki';
import { connectVerified } from '../joining/enrolment-connection.ts';
import { EnrolmentError } from '../joining/enrolment-error.ts';
import { ENROLMENT_RESPONSE_SCHEMAS, sendEnrolmentRequest } from '../joining/enrolment-exchange.ts';
import { toStoredIdentity, tryEachAddress, verifyIssuedCertificate } from '../joining/enrolment.ts';
import { fetchPinnedRoot } from '../users/login.ts';
import { SIGN_ON_TIMEOUT_MS } from '../users/sign-on.ts';
import type { IdTokenSource } from './id-token-source.ts';
import { provePreviousKey } from './workload-login.ts';

export const WORKLOAD_JOIN_PATH = '/v1/workload/join';

/** An agent that proves its identity with an ID token. */
export interface WorkloadAgent {
  readonly domain: string;
  /** The leaf cluster to join. Defaults to that of the matching workload rule. */
  readonly leaf: string | undefined;
  readonly name: string;
  readonly idToken: IdTokenSource;
  /** The CA pin, as `sha256:<hex>`. It is needed until the agent has an identity, which includes the trusted roots. */
  readonly pin: string | undefined;
}

/** Joins with an ID token and stores the identity. Rejects with an EnrolmentError, IdTokenError or KeyFileError. */
export async function joinByIdToken(
  agent: WorkloadAgent,
  directory: string,
  addresses: readonly EnrolmentAddress[],
): Promise<StoredIdentity> {
  prepareIdentityDirectory(directory);
  const previous = hasIdentity(directory) ? readIdentityDirectory(directory) : undefined;
  const joined = await requestWorkloadCertificate(agent, previous, await getOrCreateNextKey(directory), addresses);
  installIdentity(directory, joined);
  return joined;
}

/** Gets a certificate for `key` without touching the identity directory. Rejects like `joinByIdToken`. */
export async function requestWorkloadCertificate(
  agent: WorkloadAgent,
  previous: StoredIdentity | undefined,
  key: Secret<string>,
  addresses: readonly EnrolmentAddress[],
): Promise<StoredIdentity> {
  const { domain, leaf, name } = agent;
  const csr = createCsr(key);
  const body = {
    idToken: (await agent.idToken()).reveal(),
    leaf,
    name,
    request: csr.request,
    ...provePreviousKey(WORKLOAD_JOIN_PATH, previous?.material, csr.request),
  };
  const granted = await tryEachAddress(addresses, async (address) => {
    const socket = await connectToRegistry(agent, address, previous?.material.ca);
    const { granted: shape } = ENROLMENT_RESPONSE_SCHEMAS;
    return sendEnrolmentRequest(socket, WORKLOAD_JOIN_PATH, `enrol.${domain}`, body, shape, SIGN_ON_TIMEOUT_MS);
  });
  const identity = verifyIssuedCertificate(granted, csr, domain);
  if (identity.kind !== 'agent' || identity.agent !== name || identity.leaf !== (leaf ?? identity.leaf)) {
    const message = `invalid response from the registry: the certificate is for ${granted.identity}`;
    throw new EnrolmentError(message, { stage: 'http' });
  }
  return toStoredIdentity(addresses, granted, csr);
}

/**
 * Connects to the registry and verifies it against the stored roots. Falls back to the pin if no roots are stored or
 * the CA has been replaced.
 */
async function connectToRegistry(
  { domain, pin }: WorkloadAgent,
  address: EnrolmentAddress,
  roots: string | undefined,
): ReturnType<typeof connectVerified> {
  try {
    if (roots !== undefined) return await connectVerified(address, domain, roots);
  } catch (error) {
    if (pin === undefined || !(error instanceof EnrolmentError) || error.stage !== 'tls') throw error;
  }
  if (pin === undefined) {
    const remedy = 'use the pin that xylem workload-rules add prints';
    throw new EnrolmentError('a CA pin is required for the first join', { stage: 'tls', remedy, final: true });
  }
  return connectVerified(address, domain, await fetchPinnedRoot([address], domain, pin));
}

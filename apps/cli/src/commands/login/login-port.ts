/** Chooses the port for an address that `xylem login --root` was given without one. */
import { EnrolmentError, fetchUnverifiedRoot } from '@xylem/api';
import { proxyTo } from '@xylem/client/cluster/root-proxy-client';
import { ROOT_PORT, normalizeAddress } from '@xylem/client/terminal/normalize-input';
import { readHostPort } from '@xylem/net';

const HTTPS_PORT = 443;
const PROBE_TIMEOUT_MS = 4_000;

/**
 * Returns the address with the port of an earlier login, or else with the first of 7200 and 443 that answers. The choice
 * grants no trust, because the login verifies the server afterwards.
 */
export async function chooseLoginAddress(
  text: string,
  known: readonly string[],
  answers: (address: string) => Promise<boolean>,
): Promise<string> {
  const [usual, https] = [normalizeAddress(text, ROOT_PORT), normalizeAddress(text, HTTPS_PORT)];
  if (usual === https || known.includes(usual)) return usual;
  if (known.includes(https)) return https;
  return !(await answers(usual)) && (await answers(https)) ? https : usual;
}

export async function servesLogins(address: string, domain: string): Promise<boolean> {
  try {
    await fetchUnverifiedRoot(
      [{ ...readHostPort(address), via: proxyTo(address), timeoutMs: PROBE_TIMEOUT_MS }],
      domain,
    );
    return true;
  } catch (error) {
    if (error instanceof EnrolmentError) return false;
    throw error;
  }
}

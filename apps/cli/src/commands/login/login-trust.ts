/** Establishes which CA a login trusts, before any secret is sent. */
import { EnrolmentError, fetchPinnedRoot, fetchUnverifiedRoot, formatCaPin } from '@xylem/api';
import { isCaPin, isSuccessorRoot } from '@xylem/api';
import { formatHostPort } from '@xylem/net';
import { hasIdentity, readIdentityDirectory } from '@xylem/pki';
import type { EnrolmentAddress } from '@xylem/pki';
import { readDeploymentPins } from '@xylem/client/profiles/deployment';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { canPrompt, promptYesNo } from '@xylem/client/terminal/prompt';

export interface TrustedDeployment {
  readonly addresses: readonly EnrolmentAddress[];
  readonly domain: string;
  /** The trusted root certificates, as PEM. */
  readonly trust: string;
}

interface TrustRequest {
  readonly addresses: readonly EnrolmentAddress[];
  readonly domain: string;
  /**
   * The trust domain to try if the server is not in `domain`. The value of `domain` may come from another deployment.
   */
  readonly fallbackDomain: string;
  readonly pin: string | undefined;
  /** The directory of the selected login. CAs that are stored only in other profiles are not trusted. */
  readonly directory: string;
  /** Whether the user may be asked to confirm another CA. At a known address, a changed CA requires `--pin` instead. */
  readonly mayBeOther: boolean;
}

/** Establishes trust by the pin, by an earlier login, or by asking the user to confirm the pin. */
export async function establishTrust(request: TrustRequest, note: (text: string) => void): Promise<TrustedDeployment> {
  const { addresses, domain, pin, directory, mayBeOther } = request;
  if (pin !== undefined) {
    if (isCaPin(pin)) return fetchInEitherDomain(request, (each) => fetchPinnedRoot(addresses, each, pin));
    throw new CommandError(
      STATUS.usage,
      'invalid --pin; expected sha256: followed by 64 hex digits, as printed by xylem users add',
    );
  }
  const stored = hasIdentity(directory) && { addresses, domain, trust: readIdentityDirectory(directory).material.ca };
  if (stored !== false && !(mayBeOther && canPrompt())) return stored;
  const presented = await fetchInEitherDomain(request, (each) => fetchUnverifiedRoot(addresses, each));
  if (stored !== false && (await isDeployment(readDeploymentPins(directory), presented))) return stored;
  if (!canPrompt()) {
    throw new CommandError(
      STATUS.usage,
      'cannot verify the root cluster without a CA pin; add --pin sha256:... (printed by xylem server, users add, api-keys add and workload-rules add)',
    );
  }
  const shown = formatCaPin(presented.trust);
  note(`the root cluster at ${addresses.map(formatHostPort).join(', ')} presented this CA pin:\n  ${shown}\n`);
  if (await promptYesNo('does it match the pin from your administrator?', note)) return presented;
  throw new CommandError(
    STATUS.denied,
    'login cancelled: the CA pin was not confirmed; ask an administrator for the pin',
  );
}

async function fetchInEitherDomain(
  { addresses, domain, fallbackDomain }: TrustRequest,
  fetchRoot: (domain: string) => Promise<string>,
): Promise<TrustedDeployment> {
  try {
    return { addresses, domain, trust: await fetchRoot(domain) };
  } catch (error) {
    if (domain === fallbackDomain || !(error instanceof EnrolmentError)) throw error;
    return {
      addresses,
      domain: fallbackDomain,
      trust: await fetchRoot(fallbackDomain).catch(() => Promise.reject(error)),
    };
  }
}

/**
 * Reports whether the deployment's root certificate matches one of the pins, or replaced a matching certificate in a CA
 * rotation.
 */
export async function isDeployment(pins: readonly string[], deployment: TrustedDeployment): Promise<boolean> {
  const { addresses, domain, trust } = deployment;
  return pins.includes(formatCaPin(trust)) || (pins.length > 0 && isSuccessorRoot(addresses, domain, pins, trust));
}

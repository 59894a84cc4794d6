/** How features that keep accounts for users learn from a registry what has become of those users. */
import type { SshAccountsRequest } from '@xylem/api';
import type { SignedAccountStates } from '@xylem/pki';

/** Asks a registry over a connection that authenticates it. */
export type AskRegistry = (request: SshAccountsRequest) => Promise<SignedAccountStates>;

/** How often a metered agent asks when no revocation prompts it, because each request costs a full TLS handshake. */
export const METERED_CHECK_INTERVAL_MS = 6 * 3_600_000;

import { randomBytes } from 'node:crypto';
import { errorMessage } from '@xylem/base';
import type { DatabaseProblem, DatabaseServer, ProvisionedAccount } from './types.ts';

/** Returns an account for a check. It has a node name of its own, so that a running agent does not disable it meanwhile. */
export function createTrialAccount(
  node: DatabaseServer,
  roles: readonly string[],
): { readonly server: DatabaseServer; readonly account: ProvisionedAccount } {
  // It has every class of character that a password policy may demand.
  const password = `XYxy19-_${randomBytes(18).toString('base64url')}`;
  const state = { enabledAtMs: Date.now(), isEnabled: true, hasSessions: true, isRevoked: false };
  return {
    server: {
      ...node,
      name: `check of ${node.name}`,
      derivePassword: () => password,
      onAccountChange: () => undefined,
    },
    account: { name: `xylem_check_${randomBytes(6).toString('hex')}`, user: '', roles, ...state },
  };
}

export function describeFailedLogin(error: unknown, remedy: string): DatabaseProblem {
  const alternatives = "use the server's own address instead of a proxy's, or use a fixed account";
  return {
    text: `a trial account was created, but cannot log in: ${errorMessage(error)}; ${remedy}, ${alternatives}`,
    isFatal: true,
  };
}

/** The registry services on which the SSH feature depends. */
import type { AuditLog } from '@xylem/audit';
import type { Target, Delegation } from '@xylem/base';
import type { ProofServices } from '@xylem/operations/proofs';
import type { AccountState } from '@xylem/pki';
import type { PolicyDecision, RequestableRule, Subject } from '@xylem/policy';

export type UserTarget = Target & { readonly user: string };

/** The decisions of the active policy about logins to nodes. */
export interface LoginPolicy {
  decide(question: UserTarget): PolicyDecision;
  decideDelegation(
    question: UserTarget,
    delegation: Delegation,
  ): { readonly privileges: readonly string[] } | { readonly detail: string };
  isDatabase(target: Target): boolean;
  needsTicket(question: UserTarget): boolean;
  loginsFor(question: UserTarget): readonly string[];
  portBoundLoginsFor(question: UserTarget): readonly string[];
  findFirstLoginExpiry(question: UserTarget): number;
  findRequestableLogin(question: UserTarget, account: string | undefined): RequestableRule | undefined;
  findAccountHolders(machine: Omit<Target, 'port'>): (login: string) => readonly Subject[];
}

export interface SshServices extends ProofServices {
  readonly root: string;
  readonly audit: AuditLog;
  readonly sshSecrets: {
    /** The secret of the gateway's host key. */
    readonly gateway: Buffer;
    /** Returns up to four secrets, from which the site's SSH CAs are derived. The first one signs. */
    ofSite(leaf: string): readonly [Buffer, ...Buffer[]];
  };
  readonly activePolicy: {
    readonly decisions: LoginPolicy;
    readonly rules: { readonly userLogins: ReadonlyMap<string, readonly string[]> };
    userOfSshKey(key: string): string | undefined;
  };
  readonly directory: { findId(user: string): string | undefined };
  readonly standings: {
    requireCurrent(): Promise<void>;
    describe(user: string): Omit<AccountState, 'login' | 'user' | 'isShared'> | undefined;
    isDeactivated(user: string): boolean;
    predatesDeparture(other: string, user: string): boolean;
  };
  readonly grants: { identifyUser(accessToken: string, proxy: string): Promise<string> };
  readonly logins: {
    withSshKey(
      user: string,
      key: string,
      proof: { readonly signed: Buffer; readonly signature: Buffer },
      address: string,
    ): Promise<{ readonly token: { reveal(): string } }>;
  };
}

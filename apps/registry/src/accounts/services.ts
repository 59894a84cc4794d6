import type { AuditLog } from '@xylem/audit';
import type { StatementVerifier } from '@xylem/pki/statements';
import type { RegistrySettings } from '../config.ts';
import type { RegistryStore } from '../store/registry-store.ts';
import type { CaService } from '../certificates/ca/ca-service.ts';
import type { UserStore } from './users/users.ts';
import type { UserDirectory } from './users/user-directory.ts';
import type { InvitationService } from './users/invitations.ts';
import type { OwnCredentials } from './users/own-credentials.ts';
import type { FactorStore } from './mfa/factors.ts';
import type { ServiceAccountStore } from './workloads/service-accounts.ts';
import type { WorkloadRuleStore } from './workloads/workload-rules.ts';
import type { ScimService } from './scim/service.ts';
import type { ActivePolicy } from '../access/policy/active-policy.ts';
import type { CallerChecker } from './users/callers.ts';
import type { LoginService } from './login/logins.ts';
import type { DeviceLoginService } from './login/device-logins.ts';
import type { WorkloadLoginService } from './login/workload-logins.ts';

/** What the operations of this area may use. Each list of operations picks the members that it needs. */
export interface AccountServices {
  readonly settings: RegistrySettings;
  readonly domain: string;
  /** The host:port at which users log in, or an empty string if it is not configured. */
  readonly root: string;
  readonly audit: AuditLog;
  readonly store: RegistryStore;
  readonly caService: CaService;
  /** Returns the pin of the active root certificate. */
  readonly pin: () => string;
  readonly verifier: StatementVerifier;
  readonly users: UserStore;
  readonly directory: UserDirectory;
  readonly invitations: InvitationService;
  readonly ownCredentials: OwnCredentials;
  readonly factors: FactorStore;
  readonly serviceAccounts: ServiceAccountStore;
  readonly workloadRules: WorkloadRuleStore;
  readonly scim: ScimService;
  readonly hasSingleSignOn: boolean;
  readonly activePolicy: ActivePolicy;
  readonly callers: CallerChecker;
  readonly logins: LoginService;
  readonly deviceLogins: DeviceLoginService;
  readonly workloadLogins: WorkloadLoginService;
}

import type { Call, Operation as Declared } from '@xylem/operations/operation';
import type { RegistryRevocationChecker } from '../certificates/identities/revocation-checker.ts';
import type { SelfSignedCertificates } from '../certificates/web/self-signed.ts';
import type { SshSecrets } from '../certificates/ca/ssh-secrets.ts';
import type { UserStandings } from '../access/grants/user-standings.ts';
import type { ResourceReconciler } from '../resources/reconciler.ts';
import type { PasswordHasher } from '../accounts/users/passwords.ts';
import type { PolicyStore } from '../access/policy/policies.ts';
import type { AccessRequestService } from '../access/requests/requests.ts';
import type { MachineServices } from '../machines/services.ts';
import type { AccountServices } from '../accounts/services.ts';
import type { AccessServices } from '../access/services.ts';
import type { ClusterServices } from '../cluster/services.ts';

/** All services, as `openServices` returns them. An operation receives them as the narrower type that it declares. */
export interface RegistryServices extends MachineServices, AccountServices, AccessServices, ClusterServices {
  readonly selfSigned: SelfSignedCertificates;
  readonly sshSecrets: SshSecrets;
  readonly passwords: PasswordHasher;
  readonly policies: PolicyStore;
  readonly listSshServers: () => readonly string[];
  readonly revoked: RegistryRevocationChecker;
  readonly resources: ResourceReconciler;
  readonly standings: UserStandings;
  readonly requests: AccessRequestService;
  readonly publications: AccessServices['publications'];
  readonly workloadRules: AccountServices['workloadRules'];
}

export type Operation = Declared<RegistryServices>;
export type CallContext = Call & RegistryServices;

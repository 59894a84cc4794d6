import type { AuditLog } from '@xylem/audit';
import type { StatementSigner } from '@xylem/pki/statements';
import type { RegistrySettings } from '../config.ts';
import type { RegistryStore } from '../store/registry-store.ts';
import type { CaService } from '../certificates/ca/ca-service.ts';
import type { IdentityStore } from '../certificates/identities/identities.ts';
import type { CaRotation } from '../certificates/ca/rotation.ts';
import type { ActivePolicy } from '../access/policy/active-policy.ts';
import type { JoinTokenStore } from './joining/join-tokens.ts';
import type { LabelStore } from './labels/label-store.ts';
import type { FleetServices } from './fleet/open-fleet.ts';

/** What the operations of this area may use. Each list of operations picks the members that it needs. */
export interface MachineServices {
  readonly settings: RegistrySettings;
  readonly domain: string;
  readonly audit: AuditLog;
  readonly store: RegistryStore;
  readonly caService: CaService;
  readonly identities: IdentityStore;
  readonly rotation: CaRotation;
  readonly signer: StatementSigner;
  readonly activePolicy: ActivePolicy;
  readonly requests: { revokeForSite(leaf: string, actor: string): Promise<string[]> };
  readonly joinTokens: JoinTokenStore;
  readonly labels: LabelStore;
  readonly fleet: FleetServices;
}

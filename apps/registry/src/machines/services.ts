import type { AuditLog } from '@xylem/audit';
import type { StatementSigner } from '@xylem/pki/statements';
import type { RegistrySettings } from '../config.ts';
import type { CaService } from '../certificates/ca/ca-service.ts';
import type { CaRotation } from '../certificates/ca/rotation.ts';
import type { ActivePolicy } from '../access/policy/active-policy.ts';
import type { SiteEndServices } from './site-end.ts';
import type { WorkloadRuleRecord } from '../store/records/workload-records.ts';
import type { LabelStore } from './labels/label-store.ts';
import type { FleetServices } from './fleet/open-fleet.ts';

/** What the operations of this area may use. Each list of operations picks the members that it needs. */
export interface MachineServices extends SiteEndServices {
  readonly settings: RegistrySettings;
  readonly domain: string;
  readonly audit: AuditLog;
  readonly caService: CaService;
  readonly rotation: CaRotation;
  readonly signer: StatementSigner;
  readonly activePolicy: ActivePolicy;
  readonly workloadRules: {
    list(): Promise<readonly WorkloadRuleRecord[]>;
    remove(name: string, actor: string): Promise<boolean>;
  };
  readonly labels: LabelStore;
  readonly fleet: FleetServices;
}

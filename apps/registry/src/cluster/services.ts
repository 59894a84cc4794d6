import type { access } from '@xylem/wire/access';
import type { Telemetry } from '@xylem/service';
import type { RegistryRunner } from '@xylem/discovery';
import type { RegistrySettings } from '../config.ts';
import type { RegistryStore } from '../store/registry-store.ts';
import type { RegistryMaintenance } from './health/maintenance.ts';
import type { CaService } from '../certificates/ca/ca-service.ts';
import type { SuppliedCertificates } from '../certificates/web/supplied.ts';
import type { ReplicaObserver } from './membership/observer.ts';
import type { StoredMeshChanges } from './membership/stored-mesh-changes.ts';
import type { RegistryInventory } from '../machines/inventory/inventory.ts';
import type { PublicAddresses } from './addresses/public-addresses.ts';
import type { RootProxyApiCalls } from './live-state-calls.ts';
import type { SecurityBroadcaster } from './updates/security-broadcaster.ts';
import type { ChangeConfirmations } from './updates/confirmations.ts';
import type { ServiceRoster } from './membership/roster.ts';
import type { RollbackDetector } from './health/rollback-detector.ts';
import type { RollbackResolver } from './health/rollback-resolver.ts';
import type { UserDirectory } from '../accounts/users/user-directory.ts';
import type { Receivers } from './notifications/receivers.ts';
import type { SiteProxies } from './site-proxies.ts';
import type { MembershipSigner } from './membership/membership-signer.ts';

/** What the operations of this area may use. Each list of operations picks the members that it needs. */
export interface ClusterServices {
  readonly settings: RegistrySettings;
  /** The host:port at which users log in, or an empty string if it is not configured. */
  readonly root: string;
  readonly telemetry: Telemetry;
  readonly store: RegistryStore;
  readonly maintenance: RegistryMaintenance;
  readonly caService: CaService;
  /** Returns the state of the ACME certificate, or undefined if no name needs one. */
  readonly webCertificate: () => access.WebCertificateStatus | undefined;
  readonly supplied: SuppliedCertificates;
  readonly replica: RegistryRunner;
  readonly observer: ReplicaObserver;
  readonly meshChanges: StoredMeshChanges;
  readonly inventory: RegistryInventory;
  readonly addresses: PublicAddresses;
  readonly apiCalls: RootProxyApiCalls;
  readonly siteProxies: SiteProxies;
  readonly attestor: MembershipSigner;
  readonly broadcaster: SecurityBroadcaster;
  readonly confirmations: ChangeConfirmations;
  readonly roster: ServiceRoster;
  readonly rollbacks: RollbackDetector;
  readonly rollbackResolver: RollbackResolver;
  readonly directory: UserDirectory;
  readonly receivers: Receivers;
}

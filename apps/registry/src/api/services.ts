import type { AuditLog } from '@xylem/audit';
import type { RegistryRunner } from '@xylem/discovery';
import type { Call, EnrolmentCall, Operation as Declared } from '@xylem/operations/operation';
import type { StatementSigner, StatementVerifier } from '@xylem/pki/statements';
import type { Telemetry } from '@xylem/service';
import type { access } from '@xylem/wire/access';
import type { AccessReports } from '../access/reports/reports.ts';
import type { AccessServices } from '../open-access.ts';
import type { CaService } from '../certificates/ca/ca-service.ts';
import type { IdentityStore } from '../certificates/identities/identities.ts';
import type { RegistryRevocationChecker } from '../certificates/identities/revocation-checker.ts';
import type { CaRotation } from '../certificates/ca/rotation.ts';
import type { SelfSignedCertificates } from '../certificates/web/self-signed.ts';
import type { SshSecrets } from '../certificates/ca/ssh-secrets.ts';
import type { RegistrySettings } from '../config.ts';
import type { FleetServices } from '../machines/fleet/open-fleet.ts';
import type { GrantIssuer } from '../access/grants/grant-issuer.ts';
import type { UserStandings } from '../access/grants/user-standings.ts';
import type { RegistryMaintenance } from '../cluster/health/maintenance.ts';
import type { LabelStore } from '../machines/labels/label-store.ts';
import type { DeviceLoginService } from '../accounts/login/device-logins.ts';
import type { LoginService } from '../accounts/login/logins.ts';
import type { WorkloadLoginService } from '../accounts/login/workload-logins.ts';
import type { RootProxyApiCalls } from '../cluster/api-calls.ts';
import type { RegistryInventory } from '../machines/inventory/inventory.ts';
import type { ReplicaObserver } from '../cluster/membership/observer.ts';
import type { SecurityBroadcaster } from '../cluster/updates/security-broadcaster.ts';
import type { Http2SettingStore } from '../access/apps/http2-setting.ts';
import type { AppPinStore } from '../access/apps/app-pins.ts';
import type { ResourceReconciler } from '../resources/reconciler.ts';
import type { RegistryStore } from '../store/registry-store.ts';
import type { CallerChecker } from '../accounts/users/callers.ts';
import type { ChangeConfirmations } from '../cluster/updates/confirmations.ts';
import type { ServiceRoster } from '../cluster/membership/roster.ts';
import type { RollbackDetector } from '../cluster/health/rollback-detector.ts';
import type { PublicAddresses } from '../cluster/addresses/public-addresses.ts';
import type { AppService } from '../access/apps/app-service.ts';

/** Everything that the handler of an operation may use. `open-services.ts` creates it. */
export interface RegistryServices {
  readonly settings: RegistrySettings;
  readonly domain: string;
  /** The host:port at which users log in, or an empty string if it is not configured. */
  readonly root: string;
  readonly telemetry: Telemetry;
  readonly audit: AuditLog;
  readonly store: RegistryStore;
  readonly maintenance: RegistryMaintenance;
  readonly caService: CaService;
  /** Returns the pin of the active root certificate. */
  readonly pin: () => string;
  /** Returns the state of the ACME certificate, or undefined if ACME is not configured. */
  readonly webCertificate: () => access.WebCertificateStatus | undefined;
  readonly selfSigned: SelfSignedCertificates;
  readonly identities: IdentityStore;
  readonly rotation: CaRotation;
  readonly sshSecrets: SshSecrets;
  readonly signer: StatementSigner;
  readonly verifier: StatementVerifier;
  readonly replica: RegistryRunner;
  readonly observer: ReplicaObserver;
  readonly inventory: RegistryInventory;
  readonly addresses: PublicAddresses;
  readonly apiCalls: RootProxyApiCalls;
  readonly broadcaster: SecurityBroadcaster;
  readonly confirmations: ChangeConfirmations;
  readonly roster: ServiceRoster;
  readonly rollbacks: RollbackDetector;
  readonly access: AccessServices;
  readonly accessReports: AccessReports;
  readonly revoked: RegistryRevocationChecker;
  readonly callers: CallerChecker;
  readonly labels: LabelStore;
  readonly resources: ResourceReconciler;
  readonly apps: AppService;
  readonly appPins: AppPinStore;
  readonly http2: Http2SettingStore;
  readonly grants: GrantIssuer;
  readonly standings: UserStandings;
  readonly logins: LoginService;
  readonly deviceLogins: DeviceLoginService;
  readonly workloadLogins: WorkloadLoginService;
  readonly fleet: FleetServices;
}

export type Operation = Declared<RegistryServices>;
export type CallContext = Call & RegistryServices;
export type EnrolmentContext = EnrolmentCall & RegistryServices;
/** The context of a handler that is shared by a gRPC method and its HTTP adapter in `user-routes.ts`. */
export type RequestContext = CallContext | EnrolmentContext;

import type { AuditLog } from '@xylem/audit';
import type { RegistryRunner } from '@xylem/discovery';
import type { Call, EnrolmentCall, Operation as Declared } from '@xylem/operations/operation';
import type { StatementSigner, StatementVerifier } from '@xylem/pki/statements';
import type { Telemetry } from '@xylem/service';
import type { access } from '@xylem/wire/access';
import type { AccessReports } from '../access-report/reports.ts';
import type { AccessServices } from '../access/open-access.ts';
import type { CaService } from '../ca/ca-service.ts';
import type { IdentityStore } from '../ca/identities.ts';
import type { RegistryRevocationChecker } from '../ca/revocation-checker.ts';
import type { CaRotation } from '../ca/rotation.ts';
import type { SelfSignedCertificates } from '../ca/self-signed.ts';
import type { SshSecrets } from '../ca/ssh-secrets.ts';
import type { RegistrySettings } from '../config.ts';
import type { FleetServices } from '../fleet/open-fleet.ts';
import type { GrantIssuer } from '../grants/grant-issuer.ts';
import type { UserStandings } from '../grants/user-standings.ts';
import type { RegistryMaintenance } from '../health/maintenance.ts';
import type { LabelStore } from '../labels/label-store.ts';
import type { DeviceLoginService } from '../login/device-logins.ts';
import type { LoginService } from '../login/logins.ts';
import type { WorkloadLoginService } from '../login/workload-logins.ts';
import type { RootProxyApiCalls } from '../membership/api-calls.ts';
import type { RegistryInventory } from '../membership/inventory.ts';
import type { ReplicaObserver } from '../membership/observer.ts';
import type { SecurityBroadcaster } from '../membership/security-broadcaster.ts';
import type { Http2SettingStore } from '../apps/http2-setting.ts';
import type { AppPinStore } from '../publish/app-pins.ts';
import type { ResourceReconciler } from '../resources/reconciler.ts';
import type { RegistryStore } from '../store/registry-store.ts';
import type { CallerChecker } from '../users/callers.ts';
import type { ChangeConfirmations } from '../membership/confirmations.ts';
import type { ServiceRoster } from '../membership/roster.ts';
import type { RollbackDetector } from '../membership/rollback-detector.ts';
import type { PublicAddresses } from '../membership/public-addresses.ts';
import type { AppService } from '../apps/app-service.ts';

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

import type { AuditLog } from '@xylem/audit';
import type { StatementVerifier } from '@xylem/pki/statements';
import type { RegistrySettings } from '../config.ts';
import type { RegistryStore } from '../store/registry-store.ts';
import type { CaService } from '../certificates/ca/ca-service.ts';
import type { ActivePolicy } from './policy/active-policy.ts';
import type { PublicationService } from './publications/publications.ts';
import type { AccessRequestService } from './requests/requests.ts';
import type { AccessReports } from './reports/reports.ts';
import type { CallerChecker } from '../accounts/users/callers.ts';
import type { AppService } from './apps/app-service.ts';
import type { AppPinStore } from './apps/app-pins.ts';
import type { Http2SettingStore } from './apps/http2-setting.ts';
import type { GrantIssuer } from './grants/grant-issuer.ts';
import type { RunningShares } from './shares/running-shares.ts';
import type { UserDirectory } from '../accounts/users/user-directory.ts';
import type { SuppliedCertificates } from '../certificates/web/supplied.ts';
import type { OpenIdClients } from './openid/clients.ts';
import type { OpenIdEndpoints } from './openid/endpoints.ts';

/** What the operations of this area may use, except those of `policy`, which is an earlier layer. */
export interface AccessServices {
  readonly settings: RegistrySettings;
  readonly domain: string;
  readonly store: RegistryStore;
  readonly caService: CaService;
  readonly verifier: StatementVerifier;
  readonly activePolicy: ActivePolicy;
  readonly publications: PublicationService;
  readonly shares: RunningShares;
  /** The deployment's public address, or an empty string if it has none. */
  readonly root: string;
  readonly audit: AuditLog;
  readonly directory: UserDirectory;
  readonly supplied: SuppliedCertificates;
  readonly requests: AccessRequestService;
  readonly accessReports: AccessReports;
  readonly callers: CallerChecker;
  readonly apps: AppService;
  readonly appPins: AppPinStore;
  readonly http2: Http2SettingStore;
  readonly grants: GrantIssuer;
  readonly openId: OpenIdEndpoints;
  readonly openIdClients: OpenIdClients;
}

import { RenewalServiceService } from './gen/xylem/enrolment/v1/enrolment.ts';
import { RegistryServiceService } from './gen/xylem/registry/v1/registry.ts';

export * as registry from './gen/xylem/registry/v1/registry.ts';
export { RegistryServiceService as RegistryService };

/** The only methods of a registry that a site proxy may call, and the only ones that it reaches through the public port. */
export const SITE_PROXY_METHODS: ReadonlySet<string> = new Set(
  [
    RegistryServiceService.session,
    RegistryServiceService.getLeafPolicy,
    RegistryServiceService.getLeafPolicies,
    RegistryServiceService.getRevocationList,
    RegistryServiceService.getSession,
    RegistryServiceService.pinAppCertificate,
    RegistryServiceService.answerPeerCall,
    RenewalServiceService.renew,
  ].map(({ path }) => path),
);

/** How long a site proxy keeps its connections open without a registry. */
export const SITE_PROXY_CUT_OFF_MS = 3_600_000;

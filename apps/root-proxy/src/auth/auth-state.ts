import { EVENT } from '@xylem/service';
import type { Log } from '@xylem/service';
import type { AuditLog } from '@xylem/audit';
import type { TlsSource } from '@xylem/pki';
import { RegistryService } from '@xylem/wire/registry';
import type { ProxyConfig } from '../config.ts';
import { WebCertificateSource } from './web-certificate.ts';
import type { RegistryChannel } from '../registry/registry-channel.ts';
import { BrowserSessions } from './browser-sessions.ts';
import { DialAuthorizer } from '@xylem/proxy/auth/authorizer';
import { RevocationChecker } from './revocation-checker.ts';
import { TokenSessions } from './token-sessions.ts';

interface ProxyAuthStateDeps {
  readonly config: ProxyConfig;
  readonly link: RegistryChannel;
  readonly tls: TlsSource;
  readonly audit: AuditLog;
  readonly log: Log;
}

/** Holds the policy, revocations, keys and statements received from registries. RegistryUpdateHandler updates them. */
export class ProxyAuthState {
  readonly authorizer: DialAuthorizer;
  readonly revoked: RevocationChecker;
  readonly sessions: TokenSessions;
  readonly browsers: BrowserSessions;
  readonly certificate: WebCertificateSource;
  /** Whether this is a restored copy that must refuse connections from the original's agents and clients. */
  isOnHold = false;
  /** Resolved once the first update from a registry has been applied. */
  readonly firstUpdate = Promise.withResolvers<void>();

  constructor({ config, link, tls, audit, log }: ProxyAuthStateDeps) {
    const { id: proxy, domain, web } = config;
    const trust = (): string => tls.current().ca;
    this.authorizer = new DialAuthorizer((detail) => log.error(EVENT.policyUnreadable, { detail }));
    this.revoked = new RevocationChecker(proxy, domain, audit);
    this.sessions = new TokenSessions({
      proxy,
      domain,
      trust,
      fetchStatement: (request, deadlineMs) => link.repeatable(RegistryService.getSession, request, deadlineMs),
      refusal: (identity, issuedAtMs) => this.revoked.refusalOf(identity, issuedAtMs),
      isDeactivated: (identity, issuedAtMs) => this.revoked.isDeactivated(identity, issuedAtMs),
      authorizer: this.authorizer,
    });
    this.browsers = new BrowserSessions(proxy);
    const { cert, key, onlyCoveredNames } = web;
    this.certificate = new WebCertificateSource({
      files: cert === undefined || key === undefined ? undefined : { cert, key },
      onlyCoveredNames,
      domain,
      onProblem: (detail) => log.error(EVENT.pageCertificateFailed, { detail }),
    });
  }
}

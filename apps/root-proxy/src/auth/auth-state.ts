import { EVENT } from '@xylem/service';
import type { Log } from '@xylem/service';
import type { AuditLog } from '@xylem/trust/audit';
import type { TlsSource } from '@xylem/trust/pki';
import { RegistryService } from '@xylem/wire/registry';
import type { ProxyConfig } from '../config.ts';
import { PageCertificate } from './web-certificate.ts';
import type { Link } from '../registry/link.ts';
import { Browsers } from './browser-sessions.ts';
import { PolicyGate } from './authorizer.ts';
import { Revoked } from './revocation-checker.ts';
import { Sessions } from './token-sessions.ts';
import { SshLogins } from './ssh-credentials.ts';

/** The policy, revocations, keys and statements that this root proxy has from registries. RegistryNews keeps them current. */
export class Security {
  readonly gate: PolicyGate;
  readonly revoked: Revoked;
  readonly sessions: Sessions;
  readonly ssh: SshLogins;
  readonly browsers: Browsers;
  readonly certificate: PageCertificate;

  constructor({ id: proxy, domain, web }: ProxyConfig, link: Link, tls: TlsSource, audit: AuditLog, log: Log) {
    const trust = (): string => tls.current().ca;
    this.gate = new PolicyGate((detail) => log.error(EVENT.policyUnreadable, { detail }));
    this.revoked = new Revoked(proxy, domain, audit);
    this.sessions = new Sessions({
      proxy,
      domain,
      trust,
      ask: (request, deadlineMs) => link.unary(RegistryService.getSession, request, deadlineMs),
      refusal: (identity, issuedAtMs) => this.revoked.refusalOf(identity, issuedAtMs),
    });
    this.ssh = new SshLogins({
      domain,
      trust,
      ask: (request, deadlineMs) => link.unary(RegistryService.getSshCertificate, request, deadlineMs),
    });
    this.browsers = new Browsers(proxy);
    const { cert, key } = web;
    this.certificate = new PageCertificate({
      files: cert === undefined || key === undefined ? undefined : { cert, key },
      domain,
      onProblem: (detail) => log.error(EVENT.pageCertificateFailed, { detail }),
    });
  }
}

import type { TlsSource } from '@xylem/trust';
import { addressOf } from '@xylem/base';
import { EVENT } from '@xylem/service';
import type { Telemetry } from '@xylem/service';
import type { registry as wire } from '@xylem/wire/registry';
import { RegistryService } from '@xylem/wire/registry';
import type { Dials } from '../dials/dials.ts';
import type { PageCertificate } from '../front-door/page-certificate.ts';
import { PublishedPorts } from '../published/ports.ts';
import type { Link } from '../registry/link.ts';
import type { TunnelPlane } from '../tunnels/plane.ts';
import { hostOf } from '../sockets/listen.ts';
import { Browsers } from '../web/browsers.ts';
import { KeptStatements } from './kept-statements.ts';
import { PolicyGate } from './policy-gate.ts';
import type { Revoked } from './revoked.ts';
import { Sessions } from './sessions.ts';
import { SshLogins } from './ssh-logins.ts';

export interface SecurityParts {
  readonly proxy: string;
  readonly domain: string;
  /** Address of the public port: published ones are beside it. */
  readonly listen: string;
  readonly balancers: readonly string[];
  readonly tls: TlsSource;
  readonly telemetry: Telemetry;
  readonly revoked: Revoked;
  readonly certificate: Pick<PageCertificate, 'told'>;
  readonly link: () => Pick<Link, 'unary'>;
  readonly dials: () => Pick<Dials, 'cutDenied' | 'cutAll' | 'dial'>;
  readonly plane: () => Pick<TunnelPlane, 'leafPolicyChanged'>;
}

/** Decides about dials at this root proxy, and passes signed policies on to the agents, which decide again. */
export class Security {
  readonly gate: PolicyGate;
  /** The signed policy of each leaf cluster with a tunnel here. */
  readonly leafPolicies: KeptStatements;
  readonly sessions: Sessions;
  readonly ssh: SshLogins;
  readonly browsers: Browsers;
  readonly published: PublishedPorts;
  readonly #parts: SecurityParts;

  constructor(parts: SecurityParts) {
    const { proxy, domain, listen, balancers, tls, telemetry, revoked, link, plane, dials } = parts;
    const { log } = telemetry;
    this.#parts = parts;
    this.gate = new PolicyGate((detail) => log.error(EVENT.policyUnreadable, { detail }));
    this.leafPolicies = new KeptStatements({
      ask: (leaf, deadlineMs) => link().unary(RegistryService.getLeafPolicy, { leaf }, deadlineMs),
      renewed: (leaf, statement) => plane().leafPolicyChanged(leaf, statement),
      onProblem: (leaf, detail) => log.warn(EVENT.leafPolicyFailed, { leaf, detail }),
    });
    this.browsers = new Browsers(proxy);
    this.sessions = new Sessions({
      proxy,
      domain,
      trust: () => tls.current().ca,
      ask: (request, deadlineMs) => link().unary(RegistryService.getSession, request, deadlineMs),
      refusal: (identity, issuedAtMs) => revoked.refusalOf(identity, issuedAtMs),
    });
    this.ssh = new SshLogins({
      domain,
      trust: () => tls.current().ca,
      ask: (request, deadlineMs) => link().unary(RegistryService.getSshCertificate, request, deadlineMs),
    });
    this.published = new PublishedPorts({
      host: hostOf(listen),
      balancers,
      dials,
      sessions: this.sessions,
      refused: (source, cause, detail) => log.debug(EVENT.handshakeFailed, { source, cause, detail }),
      opened: ({ at, user, ...to }) => log.info(EVENT.publishOpened, { at, user, to: addressOf(to) }),
      failed: ({ at }, detail) => log.error(EVENT.publishFailed, { at, detail }),
    });
  }

  /** A registry answers again. */
  fill(): void {
    this.leafPolicies.fill();
    this.sessions.fill();
  }

  close(): void {
    this.leafPolicies.close();
    this.sessions.close();
    this.published.close();
  }

  /** Told by the registry: what it changes here takes effect at once, for what is open as well. */
  update(security: wire.Security): void {
    const { revoked, certificate, dials, telemetry } = this.#parts;
    certificate.told(security.pageCertificate);
    this.browsers.told(security.browserKeys);
    const isRevokedNew = revoked.update(security);
    const isPolicyNew = this.gate.update(security);
    if (isRevokedNew || isPolicyNew) this.leafPolicies.renewAll();
    if (!isPolicyNew) return;
    this.published.update(this.gate.published);
    const cut = this.gate.cutsOpenConnections ? dials().cutDenied() : 0;
    telemetry.log.info(EVENT.policyChanged, { version: security.policyVersion, cut });
  }
}

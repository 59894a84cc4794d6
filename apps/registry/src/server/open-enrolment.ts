import { EVENT, METRIC, unmapIpv4Address } from '@xylem/service';
import type { Telemetry } from '@xylem/service';
import { upgradeRequiredMessage } from '@xylem/base';
import { parseHostPort } from '@xylem/net';
import type { RegistryRunner } from '@xylem/control';
import type { CaService } from '../ca/ca-service.ts';
import { EnrolmentHandler } from '../api/request-handler.ts';
import { EnrolmentListener } from './listener.ts';
import type { EnrolmentListenerOptions } from './listener.ts';
import { enrolmentRoutes } from '../join/operations.ts';
import type { EnrolmentRoute } from '../join/operations.ts';

export interface EnrolmentApiOptions {
  readonly domain: string;
  /** The registry's gRPC port. */
  readonly port: number;
  readonly caService: CaService;
  /** Additional routes, such as those for login. */
  readonly routes: readonly EnrolmentRoute[];
  readonly fleetRoute: EnrolmentRoute;
  /** Looks up pending ACME challenges for the listener. */
  readonly challengeFor: EnrolmentListenerOptions['challengeFor'];
  /** The replica, whose sessions identify the addresses of root proxies. */
  readonly replica: Pick<RegistryRunner, 'status'>;
  readonly telemetry: Telemetry;
}

/** The enrolment API: a request handler, which gRPC also uses, and an HTTPS listener that is not yet started. */
export interface EnrolmentApi {
  readonly handler: EnrolmentHandler;
  readonly listener: EnrolmentListener;
}

export function openEnrolment({
  domain,
  port,
  caService,
  routes,
  fleetRoute,
  challengeFor,
  replica,
  telemetry,
}: EnrolmentApiOptions): EnrolmentApi {
  const onError = (where: string, cause: unknown): void =>
    telemetry.log.error(EVENT.internalError, { where, error: cause });
  const requests = telemetry.metrics.labelledCounter(METRIC.enrolments);
  const handler = new EnrolmentHandler({
    routes: [...enrolmentRoutes({ domain, caService, port, fleetRoute }), fleetRoute, ...routes],
    onError,
    onAnswer: (path, code, address) => {
      requests.add({ path, code });
      if (code === 'upgrade-required') {
        telemetry.log.warn(EVENT.upgradeRequired, { address, detail: upgradeRequiredMessage('service') });
      }
      if (code !== 'ok') telemetry.log.info(EVENT.enrolmentRefused, { path, code, address });
    },
  });
  // The listener presents the replica's own certificate and picks up renewals.
  const isRelay = (address: string): boolean =>
    replica.status().sessions.some((session) => parseHost(session.address) === address);
  const listener = new EnrolmentListener({ tls: caService.enrolTls, handler, isRelay, challengeFor, onError });
  caService.onChange(() => listener.useTls(caService.enrolTls));
  return { handler, listener };
}

function parseHost(address: string): string {
  return unmapIpv4Address(parseHostPort(address)?.host ?? '');
}

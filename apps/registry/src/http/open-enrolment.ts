import { EVENT, METRIC, plainAddress } from '@xylem/service';
import type { Telemetry } from '@xylem/service';
import { upgradeRequired } from '@xylem/base';
import { parseHostPort } from '@xylem/net';
import type { RegistryRunner } from '@xylem/control';
import type { AuthorityPlane } from '../ca/ca-service.ts';
import { Desk } from './request-handler.ts';
import { EnrolmentListener } from './listener.ts';
import type { ListenerOptions } from './listener.ts';
import { enrolmentRoutes } from './enrolment-routes.ts';
import type { EnrolmentRoute } from './enrolment-routes.ts';

export interface EnrolmentOptions {
  readonly domain: string;
  /** Of the registry's service. */
  readonly port: number;
  readonly plane: AuthorityPlane;
  /** Further ways to call, such as logging in. */
  readonly routes: readonly EnrolmentRoute[];
  /** As the listener asks for it. */
  readonly challengeFor: ListenerOptions['challengeFor'];
  /** Whose sessions say which addresses are those of root proxies. */
  readonly replica: Pick<RegistryRunner, 'status'>;
  readonly telemetry: Telemetry;
}

/** Enrolment for strangers at the listener, which is not listening yet, and for members at the desk. */
export interface Enrolment {
  readonly desk: Desk;
  readonly listener: EnrolmentListener;
}

export function openEnrolment({
  domain,
  port,
  plane,
  routes,
  challengeFor,
  replica,
  telemetry,
}: EnrolmentOptions): Enrolment {
  const onError = (where: string, cause: unknown): void =>
    telemetry.log.error(EVENT.internalError, { where, error: cause });
  const requests = telemetry.metrics.labelledCounter(METRIC.enrolments);
  const desk = new Desk({
    routes: [...enrolmentRoutes({ domain, plane, port }), ...routes],
    onError,
    onAnswer: (path, code, address) => {
      requests.add({ path, code });
      if (code === 'upgrade-required') {
        telemetry.log.warn(EVENT.upgradeRequired, { address, detail: upgradeRequired('service') });
      }
      if (code !== 'ok') telemetry.log.info(EVENT.enrolmentRefused, { path, code, address });
    },
  });
  // The listener shows the replica's own certificates, and follows them.
  const isRelay = (address: string): boolean =>
    replica.status().sessions.some((session) => hostOf(session.address) === address);
  const listener = new EnrolmentListener({ tls: plane.enrolTls, desk, isRelay, challengeFor, onError });
  plane.onChange(() => listener.useTls(plane.enrolTls));
  return { desk, listener };
}

function hostOf(address: string): string {
  return plainAddress(parseHostPort(address)?.host ?? '');
}

/** Connects the dispatcher to the registry's two ports: the private gRPC port, and the enrolment port. */
import { errorMessage } from '@xylem/base';
import { GrpcServer } from '@xylem/grpc';
import type { ServerFault } from '@xylem/grpc';
import type { TlsSource } from '@xylem/pki';
import { EVENT, METRIC } from '@xylem/service';
import type { Telemetry } from '@xylem/service';
import { CallTracer } from '../call-tracer.ts';
import { Dispatcher } from '../dispatcher.ts';
import type { DispatcherHooks } from '../dispatcher.ts';
import { MAX_MESSAGE_BYTES, MAX_STREAM_MESSAGE_BYTES } from '../../config/request-sizes.ts';
import type { RegistryServices } from '../services.ts';
import { OPERATIONS } from '../table.ts';
import { readIpAddress } from '../../cluster/membership/peer-address.ts';
import { RemoteAdminServer } from './admin-listener.ts';
import { RegistryHttpServer } from './http-server.ts';
import { EnrolmentListener, USER_CONNECTION_MS } from './listener.ts';
import type { EnrolmentListenerOptions } from './listener.ts';
import { startNotifier } from './start-notifier.ts';

const QUEUE_LIMIT_BYTES = 20 * 1024 * 1024;

/** The registry's servers, created but not yet listening. */
export interface RegistryServers {
  readonly grpc: GrpcServer;
  readonly admin: RemoteAdminServer;
  readonly enrolment: EnrolmentListener;
  close(): Promise<void>;
}

export function openServers(
  services: RegistryServices,
  tls: TlsSource,
  challengeFor: EnrolmentListenerOptions['challengeFor'],
): RegistryServers {
  const { domain, caService, replica, telemetry } = services;
  const hooks = createHooks(telemetry);
  const dispatcher = new Dispatcher(OPERATIONS, services, hooks);
  const http = new RegistryHttpServer(dispatcher, hooks.onError, hooks.tracer);
  const common = {
    tls,
    maxMessageBytes: MAX_MESSAGE_BYTES,
    maxRequestBytes: MAX_STREAM_MESSAGE_BYTES,
    queueLimitBytes: QUEUE_LIMIT_BYTES,
    onError: ({ kind, where, cause }: ServerFault): void =>
      kind === 'handler'
        ? hooks.onError(where, cause)
        : telemetry.log.warn(EVENT.handshakeFailed, { where, detail: errorMessage(cause) }),
  };
  const grpc = new GrpcServer({
    ...common,
    services: dispatcher.bind('private'),
    serveHttp1: ({ socket, peer }) => {
      const deadline = setTimeout(() => socket.destroy(), USER_CONNECTION_MS);
      socket.once('close', () => clearTimeout(deadline));
      http.serve(socket, { peer });
    },
  });
  const admin = new RemoteAdminServer(domain, { ...common, services: dispatcher.bind('public') }, services.siteProxies);
  const isRootProxy = (address: string): boolean =>
    replica.status().sessions.some((each) => readIpAddress(each.address) === address);
  const { onError } = hooks;
  const enrolment = new EnrolmentListener({
    domain,
    tls: caService.enrolTls,
    http,
    admin,
    isRootProxy,
    challengeFor,
    onError,
  });
  // The listener presents the replica's own certificate and picks up renewals.
  caService.onChange(() => enrolment.useTls(caService.enrolTls));
  const notifier = startNotifier(services, dispatcher);
  const close = async (): Promise<void> => {
    notifier.close();
    await grpc.close(0);
    await admin.close();
    http.close();
    await enrolment.close();
  };
  return { grpc, admin, enrolment, close };
}

function createHooks({ log, metrics, tracing }: Telemetry): DispatcherHooks {
  const requests = metrics.labelledCounter(METRIC.enrolments);
  return {
    tracer: tracing.isEnabled ? new CallTracer(tracing) : undefined,
    onError: (where, error) => log.error(EVENT.internalError, { where, error }),
    onAnswer: (path, code, address) => {
      requests.add({ path, code });
      if (code !== 'ok') log.info(EVENT.enrolmentRefused, { path, code, address });
    },
  };
}

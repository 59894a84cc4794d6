import { status as Status } from '@grpc/grpc-js';
import { StatusError } from '@xylem/grpc';
import { BACKDATE_MS, identityUri } from '@xylem/pki';
import type { Call } from '@xylem/status/problems';
import type { Dispatcher } from '../dispatcher.ts';
import type { RegistryServices } from '../services.ts';
import { ADMIN_PREFIX } from '../../certificates/ca/own-identity.ts';
import { ProblemNotifier } from '../../cluster/notifications/problem-notifier.ts';
import { FLEET_DEVICES_PREFIX, decodeFleetDevice, isPermanentDevice } from '../../machines/fleet/records.ts';

const OWN_ADDRESS = '127.0.0.1:0';

/** Lets the notifier use the API as the local administrator, so that it sees what `xylem doctor` sees. */
export function startNotifier(services: RegistryServices, dispatcher: Dispatcher): ProblemNotifier {
  const { settings, domain, apiCalls, rollbacks } = services;
  const user = `${ADMIN_PREFIX}${settings.id}`;
  const uris = [identityUri({ kind: 'user', user }, domain)];
  const peer = {
    address: OWN_ADDRESS,
    uris,
    notAfterMs: undefined,
    certificate: undefined,
    onEnding: () => () => undefined,
  };
  const registry: Call = async (method, request) => {
    const call = dispatcher.open(method.path, { ...peer, notBeforeMs: Date.now() - BACKDATE_MS });
    return method.responseDeserialize(await call(method.requestSerialize(request)));
  };
  const liveCall = { user, source: OWN_ADDRESS, method: 'GET', url: '/v1/live-problems', body: Buffer.alloc(0) };
  const { mirror } = services.store;
  return new ProblemNotifier({
    ...services,
    sources: {
      registry,
      isUnsupported: (error) => error instanceof StatusError && error.code === Status.UNIMPLEMENTED,
    },
    isRolledBack: () => rollbacks.refusal !== undefined,
    listEphemeralMachines: () =>
      mirror
        .range(FLEET_DEVICES_PREFIX)
        .flatMap(({ key, value }) => (isPermanentDevice(value) ? [] : (mirror.decode(key, decodeFleetDevice) ?? [])))
        .filter(({ state, ephemeralMs }) => state === 'joined' && ephemeralMs > 0)
        .map(({ leaf, agent }) => `${leaf}/${agent}`),
    hasRootProxy: () => apiCalls.hasRootProxy,
    askRootProxy: () => apiCalls.send(liveCall, undefined),
  });
}

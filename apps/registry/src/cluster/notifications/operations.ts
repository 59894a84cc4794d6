import { RegistryRequestError } from '@xylem/operations/errors';
import { operation } from '@xylem/operations/operation';
import type { Operation } from '@xylem/operations/operation';
import { AdminService, selectPage } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import type { ClusterServices } from '../services.ts';
import type { ReceiverRecord } from '../../store/records/receiver-record.ts';

type Services = Pick<ClusterServices, 'receivers' | 'settings'>;

/**
 * Only listing is allowed through a root proxy, which must not learn a webhook's URL or silence alerts about itself.
 */
export const NOTIFICATION_OPERATIONS: readonly Operation<Services>[] = [
  operation(AdminService.addReceiver, {
    route: 'POST /v1/receivers',
    creates: true,
    caller: 'admin',
    viaRootProxy: 'never',
    handle: async (request, { receivers, actor, settings }) => {
      if (settings.drill === true)
        throw new RegistryRequestError('invalid', 'a drill sends no notifications', 'add the receiver to the original');
      return { receiver: encode(await receivers.add(request, actor)) };
    },
  }),
  operation(AdminService.listReceivers, {
    route: 'GET /v1/receivers',
    caller: 'auditor',
    viaRootProxy: 'any-login',
    handle: async (request, { receivers }) => {
      const { records, nextPageToken } = selectPage(await receivers.records.list(), ({ name }) => name, request);
      const listed = records.map((each) => encode({ ...each, failure: receivers.findDeparture(each) ?? each.failure }));
      return { receivers: listed, nextPageToken };
    },
  }),
  operation(AdminService.removeReceiver, {
    route: 'DELETE /v1/receivers/{name}',
    foundIf: 'removed',
    caller: 'admin',
    viaRootProxy: 'never',
    handle: async ({ name }, { receivers, actor }) => ({ removed: await receivers.remove(name, actor) }),
  }),
  operation(AdminService.testReceiver, {
    route: 'POST /v1/receivers/{name}/test',
    foundIf: 'found',
    caller: 'admin',
    viaRootProxy: 'never',
    rateLimit: { perSecond: 1, burst: 60 },
    handle: ({ name }, { receivers }) => receivers.test(name),
  }),
];

function encode({ name, format, only, createdBy, createdAtMs, failure }: ReceiverRecord): admin.Receiver {
  return { name, format, only, createdBy, createdAtMs: BigInt(createdAtMs), failure };
}

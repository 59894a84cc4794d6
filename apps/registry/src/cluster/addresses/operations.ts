import { operation } from '@xylem/operations/operation';
import type { Operation } from '@xylem/operations/operation';
import { AdminService } from '@xylem/wire/admin';
import type { ClusterServices } from '../services.ts';

type Services = Pick<ClusterServices, 'addresses' | 'root'>;

/** A root proxy cannot change the addresses, even with an administrator's login, because it could then redirect agents. */
export const ADDRESS_OPERATIONS: readonly Operation<Services>[] = [
  operation(AdminService.getAddresses, {
    route: 'GET /v1/addresses',
    caller: 'auditor',
    viaRootProxy: 'any-login',
    handle: async (_request, { addresses, root }) => {
      const { current, earlier, retired } = await addresses.read();
      return { root, current: [...current], earlier: [...earlier], retired: [...retired] };
    },
  }),
  operation(AdminService.addAddress, {
    route: 'POST /v1/addresses',
    caller: 'admin',
    viaRootProxy: 'never',
    handle: async ({ address, isEarlier }, { addresses, actor }) => {
      await addresses.add(address, isEarlier, actor);
      return {};
    },
  }),
  operation(AdminService.removeAddress, {
    route: 'DELETE /v1/addresses/{address}',
    caller: 'admin',
    viaRootProxy: 'never',
    foundIf: 'removed',
    handle: async ({ address }, { addresses, actor }) => ({ removed: await addresses.remove(address, actor) }),
  }),
];

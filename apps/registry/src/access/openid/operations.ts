import { operation } from '@xylem/operations/operation';
import type { Operation } from '@xylem/operations/operation';
import { AdminService } from '@xylem/wire/admin';
import { RegistryService } from '@xylem/wire/registry';
import type { AccessServices } from '../services.ts';

type Services = Pick<AccessServices, 'openId' | 'openIdClients'>;

/** Users of an external CA need no record, and so have no lasting ID. */
const CLIENT_CHANGE = {
  caller: 'admin',
  viaRootProxy: 'recent-login',
  mayRemoveAccess: true,
  needsBuiltInCa: true,
} as const;
/** Anyone can cause these calls, so they have a limit of their own and cannot use up that of a root proxy's other calls. */
const FORWARDED = {
  caller: 'root-proxy',
  viaRootProxy: 'never',
  needsBuiltInCa: true,
  rateLimit: { perSecond: 200, burst: 2_000 },
} as const;

export const OPENID_OPERATIONS: readonly Operation<Services>[] = [
  operation(AdminService.putOpenIdClient, {
    ...CLIENT_CHANGE,
    route: 'PUT /v1/apps/{host}/openid-client',
    handle: (request, { openIdClients, actor }) => openIdClients.put(request, actor),
  }),
  operation(AdminService.removeOpenIdClient, {
    ...CLIENT_CHANGE,
    route: 'DELETE /v1/apps/{host}/openid-client',
    foundIf: 'removed',
    handle: async ({ host }, { openIdClients, actor }) => ({ removed: await openIdClients.remove(host, actor) }),
  }),
  operation(RegistryService.openId, { ...FORWARDED, handle: (request, { openId }) => openId.answer(request) }),
  operation(RegistryService.authorizeOpenId, {
    ...FORWARDED,
    handle: (request, { openId }) => openId.authorize(request),
  }),
];

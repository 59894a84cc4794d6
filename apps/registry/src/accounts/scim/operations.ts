import { operation } from '@xylem/operations/operation';
import type { Operation } from '@xylem/operations/operation';
import { ScimService, selectPage } from '@xylem/wire/admin';
import type { scim } from '@xylem/wire/admin';
import { RegistryService } from '@xylem/wire/registry';
import type { AccountServices } from '../services.ts';
import { KIB, MIB } from '../../config/request-sizes.ts';
import type { ScimTokenRecord } from './records.ts';

type Services = Pick<AccountServices, 'root' | 'scim'>;

/**
 * SCIM needs the built-in CA. Users of an external CA need not sign on, so a SCIM reactivation alone would grant
 * access.
 */
const SCIM = { viaRootProxy: 'never', needsBuiltInCa: true } as const;

export const SCIM_OPERATIONS: readonly Operation<Services>[] = [
  operation(RegistryService.scim, {
    ...SCIM,
    caller: 'root-proxy',
    // Fits the largest body that a root proxy forwards.
    maxBodyBytes: 4 * MIB + 128 * KIB,
    handle: (request, { scim }) => scim.answer(request),
  }),
  operation(ScimService.addScimToken, {
    ...SCIM,
    route: 'POST /v1/scim-tokens',
    creates: true,
    caller: 'admin',
    handle: async ({ name }, { scim, root, actor }) => {
      const { record, text } = await scim.tokens.add(name, actor);
      return { token: describeToken(record), secret: text.reveal(), url: root && `https://${root}/scim/v2` };
    },
  }),
  operation(ScimService.listScimTokens, {
    ...SCIM,
    route: 'GET /v1/scim-tokens',
    caller: 'auditor',
    handle: async (request, { scim }) => {
      const { records, nextPageToken } = selectPage(await scim.tokens.list(), ({ name }) => name, request);
      return { tokens: records.map(describeToken), nextPageToken };
    },
  }),
  operation(ScimService.removeScimToken, {
    ...SCIM,
    route: 'DELETE /v1/scim-tokens/{name}',
    foundIf: 'removed',
    caller: 'admin',
    handle: async ({ name }, { scim, actor }) => ({ removed: await scim.tokens.remove(name, actor) }),
  }),
  operation(ScimService.getScimStatus, {
    ...SCIM,
    route: 'GET /v1/scim-status',
    caller: 'auditor',
    handle: (_request, { scim }) => scim.status(),
  }),
];

function describeToken({ name, createdBy, createdAtMs, lastUsedAtMs }: ScimTokenRecord): scim.ScimToken {
  return { name, createdBy, createdAtMs: BigInt(createdAtMs), lastUsedAtMs: BigInt(lastUsedAtMs) };
}

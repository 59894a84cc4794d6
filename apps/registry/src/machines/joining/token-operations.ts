import { RegistryRequestError } from '@xylem/operations/errors';
import { operation } from '@xylem/operations/operation';
import type { Operation } from '@xylem/operations/operation';
import { TOKENS_PREFIX, decodeToken } from '@xylem/pki';
import type { JoinRole, TokenRecord } from '@xylem/pki';
import { formatLabels } from '@xylem/policy/labels';
import { AdminService, admin, selectPage } from '@xylem/wire/admin';
import type { MachineServices } from '../services.ts';
import { endAbandonedSites } from '../site-end.ts';
import type { SiteEndServices } from '../site-end.ts';
import { readPage } from '../../store/paging.ts';
import { isTokenUsable } from './join-tokens.ts';
import { fleetTokenToWire } from '../fleet/operations.ts';

/** The tag of reserved field 5 of AddTokenRequest. Ignoring it would create a token that works from anywhere. */
const RESERVED_SOURCES_TAG = 42;

type Services = Pick<MachineServices, 'fleet'> & SiteEndServices;

/** Page token prefix for fleet tokens, which are listed after the join tokens. */
const FLEET_PAGE = '~fleet-';

export const TOKEN_OPERATIONS: readonly Operation<Services>[] = [
  operation(AdminService.addToken, {
    route: 'POST /v1/tokens',
    caller: 'admin',
    viaRootProxy: 'recent-login',
    creates: true,
    needsBuiltInCa: true,
    // A compromised root proxy must not be able to enrol more root proxies.
    except: {
      what: 'create join tokens for root proxies',
      when: ({ role }) => role !== admin.Role.ROLE_AGENT,
      viaRootProxy: 'never',
    },
    handle: async (request, context) => {
      if (request._unknownFields?.[RESERVED_SOURCES_TAG] !== undefined)
        throw new RegistryRequestError('invalid', 'the sources are in a form that is no longer read', 'upgrade xylem');
      const sources = request.sourceRanges?.ranges ?? [];
      const { leaf, name, ttlSeconds, unattendedReturn } = request;
      const terms = {
        role: roleFromWire(request.role),
        leaf,
        name,
        ttlSeconds,
        sources,
        unattendedReturn,
        renamedFrom: request.renamedFrom,
        labels: request.labels?.pairs ?? [],
      };
      await endAbandonedSites(context, context.actor);
      const made = await context.joinTokens.add(terms, context.actor);
      const { fingerprint, expiresAtMs, ranges } = made;
      const sourceRanges = ranges.length === 0 ? undefined : { ranges: [...ranges] };
      const labels = made.labels && { pairs: formatLabels(made.labels) };
      return {
        token: made.text.reveal(),
        fingerprint,
        expiresAtMs: BigInt(expiresAtMs),
        sourceRanges,
        labels,
        unattendedReturn,
      };
    },
  }),
  operation(AdminService.listTokens, {
    route: 'GET /v1/tokens',
    caller: 'auditor',
    viaRootProxy: 'any-login',
    needsBuiltInCa: true,
    handle: async ({ pageSize, pageToken }, { store, fleet }) => {
      const filter = (record: TokenRecord): boolean => isTokenUsable(record, Date.now());
      const isFleetPage = pageToken.startsWith(FLEET_PAGE);
      const first = isFleetPage
        ? undefined
        : await readPage({ store, prefix: TOKENS_PREFIX, decode: decodeToken, filter }, { pageSize, pageToken });
      const tokens = first?.records.map(tokenToWire) ?? [];
      if (first !== undefined && first.nextPageToken !== '') return { tokens, nextPageToken: first.nextPageToken };
      const all = await fleet.tokens.list();
      if (pageSize > 0 && tokens.length === pageSize)
        return { tokens, nextPageToken: all.length === 0 ? '' : FLEET_PAGE };
      const rest = { pageSize: Math.max(0, pageSize - tokens.length), pageToken: isFleetPage ? pageToken : '' };
      const { records, nextPageToken } = selectPage(all, ({ hash }) => FLEET_PAGE + hash, rest);
      return { tokens: [...tokens, ...records.map(fleetTokenToWire)], nextPageToken };
    },
  }),
  operation(AdminService.removeToken, {
    route: 'DELETE /v1/tokens/{fingerprint}',
    caller: 'admin',
    viaRootProxy: 'recent-login',
    foundIf: 'removed',
    needsBuiltInCa: true,
    handle: async ({ fingerprint }, { joinTokens, fleet, actor }) => ({
      removed: (await joinTokens.remove(fingerprint, actor)) || (await fleet.tokens.remove(fingerprint, actor)),
    }),
  }),
];

function tokenToWire(record: TokenRecord): admin.Token {
  return {
    fingerprint: record.hash.slice(0, 8),
    role: ROLES[record.role],
    leaf: record.leaf,
    name: record.name,
    expiresAtMs: BigInt(record.expiresAtMs),
    createdBy: record.createdBy,
    unattendedReturn: record.unattendedReturn,
    sourceRanges: record.sources && { ranges: [...record.sources.ranges] },
    labels: record.labels && { pairs: formatLabels(record.labels) },
  };
}

const ROLES: Readonly<Record<JoinRole, admin.Role>> = {
  agent: admin.Role.ROLE_AGENT,
  proxy: admin.Role.ROLE_PROXY,
};

function roleFromWire(role: admin.Role): JoinRole {
  switch (role) {
    case admin.Role.ROLE_AGENT:
      return 'agent';
    case admin.Role.ROLE_PROXY:
      return 'proxy';
    default:
      throw new RegistryRequestError('invalid', 'a join token requires a role', 'use agent or proxy');
  }
}

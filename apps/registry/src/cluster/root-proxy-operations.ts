import { searchAudit } from '@xylem/audit';
import { operation } from '@xylem/operations/operation';
import type { Operation } from '@xylem/operations/operation';
import { RegistryService } from '@xylem/wire/registry';
import type { access } from '@xylem/wire/access';
import { AdminService } from '@xylem/wire/admin';
import type { ClusterServices } from './services.ts';
import { KIB, MAX_MESSAGE_BYTES, MIB } from '../config/request-sizes.ts';
import { readAgentPage } from '../machines/inventory/inventory-listing.ts';

type Services = Pick<
  ClusterServices,
  | 'apiCalls'
  | 'confirmations'
  | 'directory'
  | 'inventory'
  | 'maintenance'
  | 'meshChanges'
  | 'receivers'
  | 'replica'
  | 'rollbacks'
  | 'roster'
  | 'settings'
  | 'siteProxies'
  | 'store'
  | 'supplied'
  | 'webCertificate'
>;

const MAX_REPORTED = 500;

/** Operations with which root proxies report agents, query the registry, and forward requests from the web UI. */
export const ROOT_PROXY_OPERATIONS: readonly Operation<Services>[] = [
  operation(RegistryService.getUserId, {
    caller: 'root-proxy',
    viaRootProxy: 'never',
    handle: ({ user }, { directory }) => {
      const { state } = directory.get(user);
      return { userId: state?.id, createdAtMs: BigInt(state?.createdAtMs ?? 0) };
    },
  }),
  operation(RegistryService.reportAgents, {
    caller: 'root-proxy',
    viaRootProxy: 'never',
    // Fits `MAX_REPORTED` agents with all their nodes.
    maxBodyBytes: 6 * MIB,
    // A report holds 128 KiB plus one agent of at most 128 KiB, and a value takes at least two bytes.
    maxValues: 150_000,
    handle: async ({ agents }, { inventory, callerName }) => {
      await inventory.report(callerName, agents.slice(0, MAX_REPORTED));
      return {};
    },
  }),
  operation(RegistryService.reportWebCertificate, {
    caller: 'root-proxy',
    viaRootProxy: 'never',
    handle: async (request, { supplied, callerName }) => {
      await supplied.report(callerName, request);
      return {};
    },
  }),
  operation(RegistryService.describe, {
    caller: 'root-proxy',
    viaRootProxy: 'never',
    handle: (request, { settings, store, webCertificate, ...services }) => ({
      ...(request.pageSize === undefined ? { agents: [] } : readAgentPage(store.mirror, request)),
      registry: settings.id,
      clockMs: BigInt(Date.now()),
      storeSilentMs: BigInt(Math.ceil(store.mirror.behindMs)),
      problems: listProblems(services),
      warnings: { entries: listWarnings(services), ...services.maintenance.namedWarnings() },
      webCertificate: webCertificate(),
    }),
  }),
  operation(RegistryService.listServices, {
    caller: 'root-proxy',
    viaRootProxy: 'never',
    handle: (request, { roster }) => roster.list(request),
  }),
  operation(AdminService.removeRegistry, {
    route: 'DELETE /v1/registries/{name}',
    caller: 'admin',
    viaRootProxy: 'recent-login',
    foundIf: 'removed',
    handle: async ({ name }, { roster, actor }) => ({ removed: await roster.remove(name, actor) }),
  }),
  operation(RegistryService.listMeshChanges, {
    caller: 'root-proxy',
    viaRootProxy: 'never',
    handle: (_request, { meshChanges }) => ({ entries: meshChanges.list() }),
  }),
  operation(AdminService.getHealth, {
    route: 'GET /v1/health',
    caller: 'auditor',
    viaRootProxy: 'any-login',
    handle: (_request, services) => ({
      registry: services.settings.id,
      problems: [...listProblems(services), ...listWarnings(services)],
      warnings: { entries: [], ...services.maintenance.namedWarnings() },
    }),
  }),
  operation(RegistryService.searchAudit, {
    caller: 'root-proxy',
    viaRootProxy: 'never',
    maxBodyBytes: 256 * KIB,
    handle: (request, { settings }) =>
      searchAudit(settings.id, settings.audit.file, request, settings.storage !== undefined),
  }),
  operation(RegistryService.answerApiCall, {
    caller: 'root-proxy',
    viaRootProxy: 'never',
    maxBodyBytes: MAX_MESSAGE_BYTES,
    handle: (answer, { apiCalls, callerName }) => {
      apiCalls.answer(callerName, answer);
      return {};
    },
  }),
  operation(RegistryService.callSiteProxy, {
    caller: 'root-proxy',
    viaRootProxy: 'never',
    maxBodyBytes: 256 * KIB,
    handle: async (call, { siteProxies, replica, roster }) => {
      const holder = replica.findRegistryOf(call.proxy);
      const elsewhere = roster.listOtherRegistries().find(({ id }) => id === holder);
      if (elsewhere !== undefined) return { kind: { $case: 'elsewhere', value: elsewhere } } as const;
      return { kind: { $case: 'response', value: await siteProxies.call(call) } } as const;
    },
  }),
  operation(RegistryService.answerPeerCall, {
    caller: 'root-proxy',
    viaRootProxy: 'never',
    maxBodyBytes: MAX_MESSAGE_BYTES,
    handle: (answer, { siteProxies, callerName }) => {
      siteProxies.answer(callerName, answer);
      return {};
    },
  }),
  operation(RegistryService.administer, {
    caller: 'root-proxy',
    viaRootProxy: 'never',
    // `administer` and `logIn` also apply the size limit of the operation that they forward.
    maxBodyBytes: MIB + 64 * KIB,
    handle: async (call, { relay, peer }) => ({ response: await relay.administer(call, peer) }),
  }),
  operation(RegistryService.logIn, {
    caller: 'root-proxy',
    viaRootProxy: 'never',
    needsBuiltInCa: true,
    maxBodyBytes: 128 * KIB,
    handle: async ({ path, body, address }, { relay }) => {
      const { status, text } = await relay.forward(path, body, address, true);
      return { status, body: text };
    },
  }),
];

function listProblems({ maintenance, rollbacks }: Pick<Services, 'maintenance' | 'rollbacks'>): access.HealthProblem[] {
  return [...rollbacks.problems(), ...maintenance.problems()];
}

function listWarnings({
  confirmations,
  maintenance,
  receivers,
  roster,
}: Pick<Services, 'confirmations' | 'maintenance' | 'receivers' | 'roster'>): access.HealthProblem[] {
  return [
    ...confirmations.listWarnings(),
    ...roster.listWarnings(),
    ...maintenance.warnings(),
    ...receivers.listWarnings(),
  ];
}

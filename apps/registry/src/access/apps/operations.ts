import { operation } from '@xylem/operations/operation';
import type { Operation } from '@xylem/operations/operation';
import { AdminService } from '@xylem/wire/admin';
import { RegistryService } from '@xylem/wire/registry';
import type { AccessServices } from '../services.ts';

type Services = Pick<AccessServices, 'appPins' | 'apps' | 'http2'>;

/** Rate limit on app edits. Each edit parses the policy several times, which blocks the event loop. */
const POLICY_EDITS = { perSecond: 0.5, burst: 60 };

export const APP_OPERATIONS: readonly Operation<Services>[] = [
  operation(AdminService.listApps, {
    route: 'GET /v1/apps',
    caller: 'auditor',
    viaRootProxy: 'any-login',
    handle: (request, { apps }) => apps.list(request),
  }),
  operation(AdminService.getApp, {
    route: 'GET /v1/apps/{host}',
    caller: 'auditor',
    viaRootProxy: 'any-login',
    handle: async ({ host }, { apps, http2 }) => ({ ...(await apps.get(host)), http2: http2.current }),
  }),
  operation(AdminService.retryAppCertificate, {
    route: 'POST /v1/apps/{host}/retry-certificate',
    caller: 'admin',
    viaRootProxy: 'any-login',
    handle: ({ host }, { apps }) => apps.retryCertificate(host),
  }),
  operation(AdminService.putApp, {
    route: 'PUT /v1/apps/{host}',
    caller: 'admin',
    viaRootProxy: 'recent-login',
    mayRemoveAccess: true,
    rateLimit: POLICY_EDITS,
    handle: async (request, context) => ({ change: await context.apps.put(request, context) }),
  }),
  operation(AdminService.removeApp, {
    route: 'DELETE /v1/apps/{host}',
    caller: 'admin',
    viaRootProxy: 'recent-login',
    mayRemoveAccess: true,
    rateLimit: POLICY_EDITS,
    handle: async ({ host }, { apps, actor }) => ({ change: await apps.remove(host, actor) }),
  }),
  operation(AdminService.getHttp2, {
    route: 'GET /v1/http2',
    caller: 'auditor',
    viaRootProxy: 'any-login',
    handle: (_request, { http2 }) => ({ setting: http2.current }),
  }),
  operation(AdminService.setHttp2, {
    route: 'PUT /v1/http2',
    caller: 'admin',
    viaRootProxy: 'recent-login',
    // No access is removed, but the response must wait until the root proxies have the change.
    mayRemoveAccess: true,
    handle: async (request, { http2, actor }) => ({ setting: await http2.set(request, actor) }),
  }),
  // A root proxy calls this when it first connects to an HTTPS app.
  operation(RegistryService.pinAppCertificate, {
    caller: 'root-proxy',
    viaRootProxy: 'never',
    handle: async (request, { appPins, callerName }) => ({ fingerprint: await appPins.pin(request, callerName) }),
  }),
];

import { publishRequestSchema } from '@xylem/api';
import type { PublishResponse } from '@xylem/api';
import { operation } from '@xylem/operations/operation';
import { parseBody } from '@xylem/operations/request-body';
import { AdminService, UserService, selectPage } from '@xylem/wire/admin';
import type { user } from '@xylem/wire/admin';
import { RegistryService } from '@xylem/wire/registry';
import { RegistryRequestError } from '@xylem/operations/errors';
import type { Operation } from '../api/services.ts';

/** An edit parses the policy several times, which blocks the event loop. */
const POLICY_EDITS = { perSecond: 0.5, burst: 60 };

/** Published ports and host names, and web apps. */
export const PUBLISH_OPERATIONS: readonly Operation[] = [
  operation(UserService.listPublications, {
    route: 'GET /v1/publications',
    caller: 'user',
    viaRootProxy: 'any-login',
    handle: async (request, { access, callerName, issuedAtMs }) => {
      const { published } = await access.publications.answer(callerName, issuedAtMs, {});
      const { records, nextPageToken } = selectPage(
        published,
        ({ at, isApp, user: owner }) => (isApp === true ? `${at}/${owner}` : at),
        request,
      );
      return { publications: records.map(encodePublication), nextPageToken };
    },
  }),
  operation(UserService.publish, {
    route: 'POST /v1/publications',
    caller: 'user',
    viaRootProxy: 'never',
    mayRemoveAccess: true,
    creates: true,
    handle: async ({ at, to, passthroughTo }, { access, callerName, issuedAtMs }) => {
      if (to !== '' && passthroughTo !== undefined)
        throw new RegistryRequestError('invalid', 'set only one of to and passthroughTo');
      const answer = await access.publications.answer(
        callerName,
        issuedAtMs,
        parseBody(publishRequestSchema, { at, to: passthroughTo ?? to, passthrough: passthroughTo !== undefined }),
      );
      return { publication: findPublished(answer, callerName), root: answer.root };
    },
  }),
  operation(UserService.unpublish, {
    route: 'DELETE /v1/publications/{at}',
    caller: 'user',
    viaRootProxy: 'never',
    mayRemoveAccess: true,
    handle: async ({ at }, { access, callerName, issuedAtMs }) => {
      await access.publications.answer(callerName, issuedAtMs, parseBody(publishRequestSchema, { remove: at }));
      return {};
    },
  }),
  operation(UserService.createPublicationKey, {
    route: 'POST /v1/publications/{at}/keys',
    caller: 'user',
    viaRootProxy: 'never',
    mayRemoveAccess: true,
    creates: true,
    handle: async ({ at, to, name, ttlSeconds, pathPrefix, limitedTo }, { access, callerName, issuedAtMs }) => {
      if (pathPrefix === undefined ? limitedTo !== undefined : to !== '')
        throw new RegistryRequestError('invalid', 'set either to, or pathPrefix with limitedTo');
      const request = parseBody(publishRequestSchema, {
        at,
        to: limitedTo ?? to,
        key: { name, ttlSeconds, pathPrefix },
      });
      const answer = await access.publications.answer(callerName, issuedAtMs, request);
      return { publication: findPublished(answer, callerName), secret: answer.secret ?? '' };
    },
  }),
  operation(UserService.revokePublicationKey, {
    route: 'DELETE /v1/publications/{at}/keys/{name}',
    caller: 'user',
    viaRootProxy: 'never',
    mayRemoveAccess: true,
    handle: async ({ at, name }, { access, callerName, issuedAtMs }) => {
      await access.publications.answer(
        callerName,
        issuedAtMs,
        parseBody(publishRequestSchema, { remove: at, key: name }),
      );
      return {};
    },
  }),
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
    handle: ({ host }, { apps }) => apps.get(host),
  }),
  operation(AdminService.putApp, {
    route: 'PUT /v1/apps/{host}',
    caller: 'admin',
    viaRootProxy: 'recent-login',
    mayRemoveAccess: true,
    rateLimit: POLICY_EDITS,
    handle: async (request, { apps, actor }) => ({ change: await apps.put(request, actor) }),
  }),
  operation(AdminService.removeApp, {
    route: 'DELETE /v1/apps/{host}',
    caller: 'admin',
    viaRootProxy: 'recent-login',
    mayRemoveAccess: true,
    rateLimit: POLICY_EDITS,
    handle: async ({ host }, { apps, actor }) => ({ change: await apps.remove(host, actor) }),
  }),
  // A root proxy calls this when it first connects to an HTTPS app.
  operation(RegistryService.pinAppCertificate, {
    caller: 'root-proxy',
    viaRootProxy: 'never',
    handle: async (request, { appPins, callerName }) => ({ fingerprint: await appPins.pin(request, callerName) }),
  }),
];

function findPublished({ published, at }: PublishResponse, owner: string): user.Publication | undefined {
  return published.filter((each) => each.at === at && each.user === owner).map(encodePublication)[0];
}

function encodePublication({ keys, ...publication }: PublishResponse['published'][number]): user.Publication {
  return { ...publication, requiresKey: keys !== undefined, keys: keys ?? [] };
}

import { publishRequestSchema } from '@xylem/api';
import type { PublishResponse } from '@xylem/api';
import { operation } from '@xylem/operations/operation';
import { parseBody } from '@xylem/operations/request-body';
import { UserService, selectPage } from '@xylem/wire/admin';
import type { user } from '@xylem/wire/admin';
import { RegistryService } from '@xylem/wire/registry';
import type { Operation } from '../api/services.ts';

/** Published ports and host names, and the certificates of web apps. */
export const PUBLISH_OPERATIONS: readonly Operation[] = [
  operation(UserService.listPublications, {
    route: 'GET /v1/publications',
    caller: 'user',
    viaRootProxy: 'any-login',
    handle: async (request, { access, callerName, issuedAtMs }) => {
      const { published } = await access.publications.answer(callerName, issuedAtMs, {});
      const { records, nextPageToken } = selectPage(published, ({ at }) => at, request);
      return { publications: records.map(encodePublication), nextPageToken };
    },
  }),
  operation(UserService.publish, {
    route: 'POST /v1/publications',
    caller: 'user',
    viaRootProxy: 'never',
    mayRemoveAccess: true,
    creates: true,
    handle: async ({ at, to }, { access, callerName, issuedAtMs }) => {
      const answer = await access.publications.answer(
        callerName,
        issuedAtMs,
        parseBody(publishRequestSchema, { at, to }),
      );
      return { publication: findPublished(answer), root: answer.root };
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
    handle: async ({ at, to, name, ttlSeconds }, { access, callerName, issuedAtMs }) => {
      const request = parseBody(publishRequestSchema, { at, to, key: { name, ttlSeconds } });
      const answer = await access.publications.answer(callerName, issuedAtMs, request);
      return { publication: findPublished(answer), secret: answer.secret ?? '' };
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
  // A root proxy calls this when it first connects to an HTTPS app.
  operation(RegistryService.pinAppCertificate, {
    caller: 'root-proxy',
    viaRootProxy: 'never',
    handle: async (request, { appPins, callerName }) => ({ fingerprint: await appPins.pin(request, callerName) }),
  }),
];

function findPublished({ published, at }: PublishResponse): user.Publication | undefined {
  return published.filter((each) => each.at === at).map(encodePublication)[0];
}

function encodePublication({ keys, ...publication }: PublishResponse['published'][number]): user.Publication {
  return { ...publication, requiresKey: keys !== undefined, keys: keys ?? [] };
}

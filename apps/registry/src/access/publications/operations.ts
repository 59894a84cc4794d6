import { SHARE_LINK_PATH, publishRequestSchema } from '@xylem/api';
import type { PublishResponse } from '@xylem/api';
import { operation } from '@xylem/operations/operation';
import type { Call, Operation } from '@xylem/operations/operation';
import { parseBody } from '@xylem/operations/request-body';
import { UserService, selectPage } from '@xylem/wire/admin';
import type { user } from '@xylem/wire/admin';
import { RegistryRequestError, notFoundError } from '@xylem/operations/errors';
import type { AccessServices } from '../services.ts';

type Services = Pick<AccessServices, 'activePolicy' | 'publications'>;

/** Published ports and host names, and their keys. */
export const PUBLISH_OPERATIONS: readonly Operation<Services>[] = [
  operation(UserService.listPublications, {
    route: 'GET /v1/publications',
    caller: 'user',
    viaRootProxy: 'any-login',
    handle: async (request, context) => {
      const { published } = await runForCaller({}, context);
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
    handle: async (request, context) => {
      const answer = await runForCaller({ at: request.at, ...readWanted(request) }, context);
      return { publication: findPublished(answer, context.callerName), root: answer.root };
    },
  }),
  operation(UserService.unpublish, {
    route: 'DELETE /v1/publications/{at}',
    caller: 'user',
    viaRootProxy: 'never',
    mayRemoveAccess: true,
    handle: async ({ at }, context) => {
      await runForCaller({ remove: at }, context);
      return {};
    },
  }),
  operation(UserService.createPublicationKey, {
    route: 'POST /v1/publications/{at}/keys',
    caller: 'user',
    // Only administrators share apps, and their recent login can also invite a user and open the app to that user.
    viaRootProxy: 'recent-login',
    except: { what: 'publish a host', when: ({ to, limitedTo }) => (limitedTo || to) !== '', viaRootProxy: 'never' },
    mayRemoveAccess: true,
    creates: true,
    handle: async (request, context) => {
      const { at, to, name, ttlSeconds, pathPrefix, limitedTo, publicKeyHash, isPublic, limitedName } = request;
      if (pathPrefix === undefined ? limitedTo !== undefined : to !== '')
        throw new RegistryRequestError('invalid', 'set either to, or pathPrefix with limitedTo');
      const sources = request.sources.length > 0 ? request.sources : undefined;
      if ((sources ?? publicKeyHash ?? isPublic) === undefined ? limitedName !== undefined : name !== '')
        throw new RegistryRequestError(
          'invalid',
          'set either name, or limitedName with sources, publicKeyHash or isPublic',
        );
      const key = { name: limitedName ?? name, ttlSeconds, pathPrefix, sources, publicKeyHash, isPublic };
      const answer = await runForCaller({ at, to: limitedTo ?? to, key }, context);
      const { secret = '' } = answer;
      const linkPath = secret && `${SHARE_LINK_PATH}#${secret}`;
      return { publication: findPublished(answer, context.callerName), secret, linkPath };
    },
  }),
  operation(UserService.revokePublicationKey, {
    route: 'DELETE /v1/publications/{at}/keys/{name}',
    caller: 'user',
    viaRootProxy: 'recent-login',
    except: { what: "revoke a published host's key", when: ({ isApp }) => !isApp, viaRootProxy: 'never' },
    mayRemoveAccess: true,
    handle: async ({ at, name, isApp }, context) => {
      const { activePolicy, publications } = context;
      await activePolicy.catchUp();
      const isKeyOfApp = publications.listAppKeys(at).some(({ keys = [] }) => keys.some((key) => key.name === name));
      if (isApp && !(isKeyOfApp && activePolicy.isAdmin(context.callerName)))
        throw notFoundError('invalid', `you can revoke no key of that name at the app ${JSON.stringify(at)}`);
      await runForCaller({ remove: at, key: name }, context);
      return {};
    },
  }),
];

/** Each limit has its own field for the target, so that a registry which does not know the limit publishes nothing. */
function readWanted(request: user.PublishRequest): object {
  const { to, passthroughTo, limitedTo, expiringTo, passthrough, ttlSeconds } = request;
  const sources = request.sources.length > 0 ? request.sources : undefined;
  if (to !== '' && passthroughTo !== undefined)
    throw new RegistryRequestError('invalid', 'set only one of to and passthroughTo');
  if (ttlSeconds === undefined ? expiringTo !== undefined : (limitedTo ?? passthroughTo ?? to) !== '')
    throw new RegistryRequestError('invalid', 'set ttlSeconds with expiringTo, and no other target');
  if (ttlSeconds !== undefined) return { to: expiringTo ?? '', passthrough, sources, ttlSeconds };
  if (sources ? (passthroughTo ?? to) !== '' : (limitedTo ?? passthrough) !== undefined)
    throw new RegistryRequestError('invalid', 'set either to or passthroughTo, or sources with limitedTo');
  return sources
    ? { to: limitedTo ?? '', passthrough, sources }
    : { to: passthroughTo ?? to, passthrough: passthroughTo !== undefined };
}

function runForCaller(
  request: object,
  { publications, callerName, issuedAtMs }: Call & Services,
): Promise<PublishResponse> {
  return publications.answer(callerName, issuedAtMs, parseBody(publishRequestSchema, request));
}

function findPublished({ published, at }: PublishResponse, owner: string): user.Publication | undefined {
  return published.filter((each) => each.at === at && each.user === owner).map(encodePublication)[0];
}

function encodePublication({ keys, ...publication }: PublishResponse['published'][number]): user.Publication {
  return {
    ...publication,
    sources: publication.sources ?? [],
    requiresKey: keys !== undefined,
    keys: keys?.map((key) => ({ ...key, sources: key.sources ?? [] })) ?? [],
  };
}

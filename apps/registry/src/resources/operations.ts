import { RegistryRequestError } from '@xylem/operations/errors';
import { operation } from '@xylem/operations/operation';
import type { Call, Operation } from '@xylem/operations/operation';
import { ResourceService, resources as wire } from '@xylem/wire/admin';
import { MAX_MESSAGE_BYTES } from '../config/request-sizes.ts';
import { readPage } from '../store/paging.ts';
import { ADMIN_PREFIX } from '../certificates/ca/own-identity.ts';
import { choosePolicyView } from '../access/policy/policy-view.ts';
import {
  CLIENT_OWNERS_PREFIX,
  OWNERS_PREFIX,
  decodeOwner,
  getResourceId,
  ownerKey,
} from '../store/records/apply-records.ts';
import type { OwnerRecord } from '../store/records/apply-records.ts';
import type { RegistryStore } from '../store/registry-store.ts';
import type { ActivePolicy } from '../access/policy/active-policy.ts';
import type { CallerChecker } from '../accounts/users/callers.ts';
import type { ResourceReconciler } from './reconciler.ts';

interface Services {
  readonly store: RegistryStore;
  readonly activePolicy: ActivePolicy;
  readonly callers: CallerChecker;
  readonly resources: ResourceReconciler;
}

/** Rate-limited because each call reads all records and parses up to two policies. */
const rateLimit = { perSecond: 1, burst: 60 };
/** Allows one file per resource at the maximum number of resources. Each file counts as three values. */
const FILE_LIMITS = { maxBodyBytes: MAX_MESSAGE_BYTES, maxValues: 160_000 } as const;
const NOTHING = wire.DesiredResources.fromPartial({});

/** The operations of `xylem export`, `diff` and `apply`. The web UI may only list the owners of resources. */
export const RESOURCE_OPERATIONS: readonly Operation<Services>[] = [
  operation(ResourceService.exportResources, {
    route: 'GET /v1/resources',
    caller: 'auditor',
    viaRootProxy: 'never',
    rateLimit,
    handle: (request, { resources, callerName, activePolicy }) =>
      resources.export(request, choosePolicyView(callerName, activePolicy)),
  }),
  operation(ResourceService.diffResources, {
    route: 'POST /v1/resources/diff',
    problemsIn: 'plan.problems',
    caller: 'auditor',
    viaRootProxy: 'never',
    rateLimit,
    ...FILE_LIMITS,
    handle: async ({ desired = NOTHING }, { resources, actor, callerName, activePolicy }) => ({
      plan: await resources.diff(desired, actor, choosePolicyView(callerName, activePolicy)),
    }),
  }),
  operation(ResourceService.applyResources, {
    route: 'POST /v1/resources/apply',
    problemsIn: 'plan.problems',
    caller: 'admin',
    viaRootProxy: 'never',
    mayRemoveAccess: true,
    rateLimit,
    ...FILE_LIMITS,
    handle: ({ desired = NOTHING, expectedRevision }, context) =>
      context.resources.apply(desired, expectedRevision, context.actor, () => checkStillAdmin(context)),
  }),
  operation(ResourceService.listResourceOwners, {
    route: 'GET /v1/resources/owners',
    caller: 'auditor',
    viaRootProxy: 'any-login',
    handle: async ({ kind, name, ...request }, { store, resources }) => {
      const filter = (record: OwnerRecord): boolean =>
        (kind === '' || kind === record.kind || getResourceId(record).startsWith(`${kind}/`)) &&
        (name === '' || name === record.name) &&
        resources.isCurrent(record);
      const source = kind === '' || name === '' ? joinOwners(store) : selectOwner(store, kind, name);
      const page = await readPage({ store: source, prefix: OWNERS_PREFIX, decode: decodeOwner, filter }, request);
      const owners = page.records.map((record) => ({ kind: record.kind, name: record.name, owner: record.owner }));
      return { resources: owners, nextPageToken: page.nextPageToken };
    },
  }),
];

/** Presents the owner of one resource as a list. */
function selectOwner(store: RegistryStore, kind: string, name: string): Pick<RegistryStore, 'scan'> {
  return {
    async *scan() {
      const id = `${kind === 'ServiceAccount' ? 'User' : kind}/${name}`;
      const { record: value, ...read } = await store.read(ownerKey(id.toWellFormed()), String);
      if (value !== undefined) yield { ...read, value, createRevision: read.modRevision };
    },
  };
}

/** Presents the owners of OpenID clients as if they were stored after the other owners. */
function joinOwners(store: RegistryStore): Pick<RegistryStore, 'scan'> {
  const mark = '~';
  return {
    async *scan(prefix, after) {
      if (!after.startsWith(mark)) yield* store.scan(prefix, after);
      for await (const each of store.scan(CLIENT_OWNERS_PREFIX, after.startsWith(mark) ? after.slice(1) : ''))
        yield { ...each, key: each.key.replace(CLIENT_OWNERS_PREFIX, prefix + mark) };
    },
  };
}

function checkStillAdmin({ actor, callerName, issuedAtMs, callers, activePolicy }: Call & Services): void {
  const isAdmin = callerName.startsWith(ADMIN_PREFIX) || activePolicy.isAdmin(callerName);
  if (isAdmin && callers.refusal(actor, issuedAtMs) === undefined) return;
  throw new RegistryRequestError(
    'denied',
    `${actor} lost administrator rights while the request was queued, so nothing was applied`,
  );
}

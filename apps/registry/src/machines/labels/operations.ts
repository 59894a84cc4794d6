import { isDeepStrictEqual } from 'node:util';
import { operation } from '@xylem/operations/operation';
import type { Operation } from '@xylem/operations/operation';
import { emptySiteLabels, encodeSiteLabels, parseLabelKey, parseLabels } from '@xylem/policy/labels';
import { IDENTITIES_PREFIX, decodeIdentity } from '@xylem/pki';
import { AdminService } from '@xylem/wire/admin';
import { rejectInvalidLabels } from '../joining/token-labels.ts';
import { describeKnownAgent } from '../inventory/inventory.ts';
import { LABELS_PREFIX, decodeLabelRecord, labelsKey } from '../../store/records/label-record.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import type { MachineServices } from '../services.ts';
import { readPage } from '../../store/paging.ts';

type Services = Pick<MachineServices, 'activePolicy' | 'labels' | 'store'>;

export const LABEL_OPERATIONS: readonly Operation<Services>[] = [
  operation(AdminService.listLabels, {
    route: 'GET /v1/labels',
    caller: 'auditor',
    viaRootProxy: 'recent-login',
    handle: async (request, { store }) => {
      if (request.leaf) {
        const { record } = await store.read(labelsKey(request.leaf), decodeLabelRecord);
        return { sites: record === undefined ? [] : [encodeSiteLabels(record)], nextPageToken: '' };
      }
      const page = await readPage({ store, prefix: LABELS_PREFIX, decode: decodeLabelRecord }, request);
      return { sites: page.records.map(encodeSiteLabels), nextPageToken: page.nextPageToken };
    },
  }),
  operation(AdminService.updateLabels, {
    route: 'PATCH /v1/labels/{leaf}',
    caller: 'admin',
    viaRootProxy: 'recent-login',
    mayRemoveAccess: true,
    handle: async ({ leaf, node, set, remove }, { store, labels, activePolicy, actor }) => {
      const change = rejectInvalidLabels(() => ({ node, set: parseLabels(set), remove: remove.map(parseLabelKey) }));
      const { site, isChanged } = await labels.update(leaf, change, actor);
      await activePolicy.until(({ policy }) =>
        isDeepStrictEqual(policy.siteLabels?.get(leaf) ?? emptySiteLabels(leaf), site),
      );
      const warnings = set.length === 0 ? [] : await warnOfUnknownTarget(store, leaf, node);
      return { site: encodeSiteLabels(site), changed: isChanged, warnings };
    },
  }),
];

/** Labels may be set before a machine joins, so an unknown name is only a warning. */
async function warnOfUnknownTarget(store: RegistryStore, leaf: string, node: string): Promise<string[]> {
  const agents = (await store.list(`${IDENTITIES_PREFIX}leaf/${leaf}/`, decodeIdentity)).flatMap(({ record }) =>
    record === undefined || record.revoked !== undefined ? [] : [describeKnownAgent(store.mirror, record)],
  );
  if (agents.length === 0) return [`no agent has joined site ${leaf}; the labels apply once one does`];
  if (node === '' || agents.some(({ nodes }) => nodes.some(({ name }) => name === node))) return [];
  return [`site ${leaf} is not known to have a node ${node}; the labels apply to any node of that name`];
}

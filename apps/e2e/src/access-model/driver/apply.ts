/** Makes a change as someone does who keeps everything in files: export, edit, and apply with pruning. */
import assert from 'node:assert/strict';
import { ResourceService, resources } from '@xylem/wire/admin';
import { parseAllDocuments } from 'yaml';
import * as z from 'zod';
import type { State } from '../oracle/state.ts';
import type { Actions } from '../oracle/steps.ts';
import type { ModelDeployment } from './deployment.ts';
import { formatPolicy } from './policy-text.ts';

const labels = z.record(z.string(), z.string());
const exported = z.looseObject({
  kind: z.string(),
  name: z.string().optional(),
  labels: labels.optional(),
  nodes: z.record(z.string(), labels).optional(),
});
type Document = z.output<typeof exported>;

export async function applyChange(
  deployment: ModelDeployment,
  { change, isComplete = false }: Actions['apply'],
  { users }: State,
): Promise<void> {
  const { files } = await deployment.registry.call(ResourceService.exportResources, {
    owner: '',
    declareDeployment: isComplete,
  });
  const documents = files.flatMap(({ text }) => parseAllDocuments(text).map((each) => exported.parse(each.toJS())));
  // An export leaves out a user who has nothing but a single sign-on.
  if ('user' in change && users.has(change.user) && !documents.some(({ name }) => name === change.user))
    documents.push({ kind: 'User', name: change.user });
  // Only what the owner has adopted can be pruned.
  await apply(deployment, documents);
  const edited = edit(deployment, documents, change);
  // A random policy may be much shorter than the previous one.
  if (change.do === 'setPolicy') return apply(deployment, edited, 1_000);
  const removals = documents.length - edited.length;
  if (removals > 0) {
    const { plan } = await tryApply(deployment, edited, removals - 1);
    assert.match(plan?.problems[0]?.message ?? 'accepted', /^maxRemovals is/);
    // The revision proves that the refused run changed nothing.
    return apply(deployment, edited, removals, plan?.revision);
  }
  // Removing a site's last label removes its resource.
  await apply(deployment, edited, change.do === 'label' ? 1 : 0);
}

/** Applies a file that declares nothing but the published host. */
export async function applyHost(
  { registry, places, nodes }: ModelDeployment,
  { lastHost: { user, target } = assert.fail('no host was published') }: State,
  keys?: readonly string[],
): Promise<void> {
  const host = { kind: 'Publication', name: places['published-host'], user, to: nodes.locate(target).text, keys };
  const desired = { files: [{ path: 'host.json', text: JSON.stringify([host]) }] };
  const request = resources.ApplyResourcesRequest.fromPartial({ desired });
  const { plan, finished } = await registry.call(ResourceService.applyResources, request);
  assert.ok(finished, JSON.stringify(plan?.problems));
}

async function apply(...args: Parameters<typeof tryApply>): Promise<void> {
  const { plan, finished } = await tryApply(...args);
  if (!finished) throw new Error(`the files were not applied: ${JSON.stringify(plan?.problems)}`);
}

function tryApply(
  { registry }: ModelDeployment,
  documents: readonly Document[],
  maxRemovals?: number,
  expectedRevision = '',
): Promise<resources.ApplyResourcesResponse> {
  const scope = documents.find(({ kind }) => kind === 'Deployment');
  const limited = [...documents.filter((each) => each !== scope), { kind: 'Deployment', ...scope, maxRemovals }];
  // An exported Deployment document has `complete: true`, which must prune without the option.
  const desired = { files: [{ path: 'model.json', text: JSON.stringify(limited) }], prune: scope === undefined };
  const request = resources.ApplyResourcesRequest.fromPartial({ desired, expectedRevision });
  return registry.call(ResourceService.applyResources, request);
}

function edit(
  deployment: ModelDeployment,
  documents: readonly Document[],
  change: Actions['apply']['change'],
): readonly Document[] {
  const isUser = ({ kind, name }: Document): boolean =>
    'user' in change && name === change.user && (kind === 'User' || kind === 'ServiceAccount');
  const set = (matches: (document: Document) => boolean, fields: object): readonly Document[] =>
    documents.map((each) => (matches(each) ? { ...each, ...fields } : each));
  switch (change.do) {
    case 'setPolicy':
      return set(({ kind }) => kind === 'Policy', { text: formatPolicy(change.policy, deployment) }).filter(
        ({ kind }) => kind !== 'OpenIdClient' || change.policy.apps !== undefined,
      );
    case 'replaceUser':
      return set(isUser, 'groups' in change ? { groups: change.groups } : { logins: change.logins });
    case 'disableUser':
    case 'enableUser':
      return set(isUser, { disabled: change.do === 'disableUser' });
    case 'removeSshKey':
      return set(isUser, { sshKeys: [] });
    case 'removeUser':
      return documents.filter((each) => !isUser(each) && each['user'] !== change.user);
    case 'unpublish':
      if (change.key !== undefined)
        return documents.map((each) =>
          Array.isArray(each['keys']) ? { ...each, keys: each['keys'].filter((key) => key !== change.key) } : each,
        );
      return documents.filter(({ kind, name }) => kind !== 'Publication' || name !== deployment.places[change.place]);
    case 'label':
      return editLabels(documents, change);
  }
}

function editLabels(documents: readonly Document[], { on, key, value }: Actions['label']): readonly Document[] {
  const name = on === 'tokyo' ? on : 'berlin';
  const site = documents.find((each) => each.kind === 'Labels' && each.name === name) ?? { kind: 'Labels', name };
  const change = (before: Record<string, string> = {}): Record<string, string> => {
    const others = Object.fromEntries(Object.entries(before).filter(([each]) => each !== key));
    return value === undefined ? others : { ...others, [key]: value };
  };
  const fields =
    on === name ? { labels: change(site.labels) } : { nodes: { ...site.nodes, [on]: change(site.nodes?.[on]) } };
  return [...documents.filter((each) => each !== site), { ...site, ...fields }];
}

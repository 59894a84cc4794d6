/** Lists the agents in the store mirror. Records are stored by leaf cluster, so listing one reads no others. */
import { IDENTITIES_PREFIX, INVENTORY_PREFIX, decodeIdentity, identityKey, inventoryKey } from '@xylem/pki';
import type { access } from '@xylem/wire/access';
import type { registry as wire } from '@xylem/wire/registry';
import type { OfferedPorts } from '@xylem/policy';
import { scanJoinedAgents } from './joined-agents.ts';
import type { StoreMirror } from '../../store/mirror.ts';
import { createPacer } from '../../store/pacer.ts';
import { decodeInventoryEntry, describeToRootProxy } from './inventory.ts';

export interface OfferedNodes {
  readonly leaf: string;
  readonly nodes: readonly (OfferedPorts & { readonly name: string; readonly databaseProtocol?: string | undefined })[];
}

const MAX_PAGE_SIZE = 1_000;
const MAX_PAGE_CHARACTERS = 1024 * 1024;
/** Limit on the agents that are sent to a root proxy of 0.6 or earlier, which reads them in one response. */
const MAX_UNPAGED_AGENTS = 20_000;
/** How long that response is reused. Any user can cause a request for it. */
const UNPAGED_FRESH_MS = 2_000;

type AgentPage = Pick<wire.DescribeResponse, 'agents'> & { readonly page: wire.InventoryPage };

const unpaged = new WeakMap<StoreMirror, { readonly at: number; readonly agents: Promise<access.KnownAgent[]> }>();

/** Returns one page of agents, in key order. See DescribeRequest. */
export function readAgentPage(
  mirror: StoreMirror,
  { leaf = '', changedAfter = 0n, pageSize = 0, pageToken = '' }: wire.DescribeRequest,
): AgentPage {
  const scope = leaf === '' ? 'leaf/' : `leaf/${leaf}/`;
  const limit = Math.min(pageSize || Infinity, MAX_PAGE_SIZE);
  const listChanged = (prefix: string): string[] =>
    mirror
      .range(prefix + scope, pageToken, changedAfter === 0n ? limit + 1 : Infinity)
      .filter(({ modRevision }) => modRevision > changedAfter)
      .slice(0, limit + 1)
      .map(({ key }) => key.slice(prefix.length));
  const names = [...new Set([...listChanged(IDENTITIES_PREFIX), ...listChanged(INVENTORY_PREFIX)])].sort();
  const agents: access.KnownAgent[] = [];
  const revoked: string[] = [];
  let [count, characters] = [0, 0];
  for (const name of names) {
    if (count === limit || characters >= MAX_PAGE_CHARACTERS) break;
    count += 1;
    const text = mirror.get(identityKey(name));
    // A late report can recreate the inventory entry of an agent whose identity is gone.
    if (text === undefined) continue;
    const identity = decodeIdentity(text);
    if (identity === undefined || identity.revoked !== undefined) revoked.push(name);
    else {
      const entry = mirror.get(inventoryKey(name));
      agents.push(describeToRootProxy(identity, entry));
      characters += entry?.length ?? 0;
    }
  }
  const nextPageToken = count < names.length ? (names[count - 1] ?? '').slice(scope.length) : '';
  const total = mirror.count(IDENTITIES_PREFIX + scope);
  return { agents, page: { revoked, total, revision: mirror.revision, nextPageToken } };
}

/** Returns the agents for a root proxy that does not ask for pages. */
export function readUnpagedAgents(mirror: StoreMirror): Promise<access.KnownAgent[]> {
  const known = unpaged.get(mirror);
  if (known !== undefined && performance.now() - known.at < UNPAGED_FRESH_MS) return known.agents;
  const read = async (): Promise<access.KnownAgent[]> => {
    const [all, pace]: [access.KnownAgent[], () => Promise<void>] = [[], createPacer()];
    for (let pageToken = ''; ; await pace()) {
      const { agents, page } = readAgentPage(mirror, { pageToken });
      all.push(...agents);
      pageToken = page.nextPageToken;
      if (pageToken === '' || all.length >= MAX_UNPAGED_AGENTS) return all;
    }
  };
  const agents = read();
  unpaged.set(mirror, { at: performance.now(), agents });
  return agents;
}

/** Yields the nodes of each agent that is not revoked, in the leaf clusters that `isWanted` selects. */
export function* scanOfferedNodes(mirror: StoreMirror, isWanted: (leaf: string) => boolean): Iterable<OfferedNodes> {
  for (const { identity } of scanJoinedAgents(mirror, isWanted)) {
    const entry = mirror.decode(inventoryKey(identity), decodeInventoryEntry);
    if (entry !== undefined) yield entry;
  }
}

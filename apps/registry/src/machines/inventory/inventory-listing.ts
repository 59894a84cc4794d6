/** Lists the agents in the store mirror. Records are stored by leaf cluster, so listing one reads no others. */
import { IDENTITIES_PREFIX, INVENTORY_PREFIX, decodeIdentity, identityKey, inventoryKey } from '@xylem/pki';
import type { access } from '@xylem/wire/access';
import type { registry as wire } from '@xylem/wire/registry';
import type { OfferedPorts } from '@xylem/policy';
import { scanJoinedAgents } from './joined-agents.ts';
import type { StoreMirror } from '../../store/mirror.ts';
import { decodeInventoryEntry, describeToRootProxy } from './inventory.ts';

export interface OfferedNodes {
  readonly leaf: string;
  readonly nodes: readonly (OfferedPorts & { readonly name: string; readonly databaseProtocol?: string | undefined })[];
}

const MAX_PAGE_SIZE = 1_000;
const MAX_PAGE_CHARACTERS = 1024 * 1024;

type AgentPage = Pick<wire.DescribeResponse, 'agents'> & { readonly page: wire.InventoryPage };

/** Returns one page of agents, in key order. See DescribeRequest. */
export function readAgentPage(
  mirror: StoreMirror,
  { leaf = '', changedAfter = 0n, pageSize = 0, pageToken = '', includesAddresses = false }: wire.DescribeRequest,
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
      agents.push(describeToRootProxy(identity, entry, includesAddresses));
      characters += entry?.length ?? 0;
    }
  }
  const nextPageToken = count < names.length ? (names[count - 1] ?? '').slice(scope.length) : '';
  const total = mirror.count(IDENTITIES_PREFIX + scope);
  return { agents, page: { revoked, total, revision: mirror.revision, nextPageToken } };
}

/** Yields the nodes of each agent that is not revoked, in the leaf clusters that `isWanted` selects. */
export function* scanOfferedNodes(mirror: StoreMirror, isWanted: (leaf: string) => boolean): Iterable<OfferedNodes> {
  for (const { identity } of scanJoinedAgents(mirror, isWanted)) {
    const entry = mirror.decode(inventoryKey(identity), decodeInventoryEntry);
    if (entry !== undefined) yield entry;
  }
}

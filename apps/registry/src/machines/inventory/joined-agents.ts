/** Finds the agents that have joined and are not revoked, without decoding the records of a whole fleet. */
import { IDENTITIES_PREFIX, decodeIdentity } from '@xylem/pki';
import type { StoreMirror } from '../../store/mirror.ts';

type Mirror = Pick<StoreMirror, 'range'>;

const AGENTS_PREFIX = `${IDENTITIES_PREFIX}leaf/`;

export function* scanJoinedAgents(
  mirror: Mirror,
  isWanted: (leaf: string) => boolean = () => true,
): Generator<Readonly<Record<'leaf' | 'identity', string>>> {
  for (const { key, value } of mirror.range(AGENTS_PREFIX)) {
    const leaf = key.slice(AGENTS_PREFIX.length, key.indexOf('/', AGENTS_PREFIX.length));
    if (!isWanted(leaf) || (/"revoked"|"lock"/.test(value) && decodeIdentity(value)?.revoked !== undefined)) continue;
    yield { leaf, identity: key.slice(IDENTITIES_PREFIX.length) };
  }
}

/** Returns the names of the leaf clusters that have such an agent. */
export function listJoinedSites(mirror: Mirror): ReadonlySet<string> {
  return new Set(Array.from(scanJoinedAgents(mirror), ({ leaf }) => leaf));
}

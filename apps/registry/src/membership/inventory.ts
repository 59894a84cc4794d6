import { IDENTITIES_PREFIX, ROSTER_PREFIX, decodeIdentity, identityKey, rosterKey } from '@xylem/trust/pki';
import type { IdentityRecord } from '@xylem/trust/pki';
import { isName } from '@xylem/base';
import type { access } from '@xylem/wire/access';
import * as z from 'zod';
import type { AuthorityStore } from '../state/registry-store.ts';

const record = z.object({
  leaf: z.string(),
  agent: z.string(),
  nodes: z.array(z.object({ name: z.string(), ports: z.array(z.int()) })),
  /** When it was last known to be attached, and to which root proxy. */
  seenAtMs: z.int(),
  proxy: z.string(),
  /** How its last tunnel ended; empty while it is attached. */
  detail: z.string(),
});

type Entry = z.output<typeof record>;

const MAX_AGENTS = 20_000;
/** What is kept of one agent's list, which is for people to read. */
const MAX_NODES = 64;
const MAX_PORTS = 16;
const MAX_DETAIL = 120;
/** Every root proxy tells of the same departure. */
const SAME_DEPARTURE_MS = 10_000;
const BATCH = 64;
/** Reading a long list takes milliseconds, and everybody may ask. */
const FRESH_MS = 2_000;

/** Remembers in the store which agents there are, so that one that is gone is shown as gone. Writes when an agent comes, goes or changes. */
export class Roster {
  readonly #store: AuthorityStore;
  #listed: { readonly at: number; readonly agents: readonly access.KnownAgent[] } | undefined;

  constructor(store: AuthorityStore) {
    this.#store = store;
  }

  /** Takes what a root proxy tells. Rejects with a StoreDownError. */
  async report(proxy: string, agents: readonly access.KnownAgent[]): Promise<void> {
    const due = agents.flatMap((agent) => this.#due(proxy, agent) ?? []);
    for (let at = 0; at < due.length; at += BATCH) {
      const steps = due.slice(at, at + BATCH).map((entry) => ({
        type: 'put' as const,
        key: rosterKey(identityOf(entry)),
        value: JSON.stringify(entry),
        lease: 0n,
      }));
      await this.#store.commit({ compares: [], steps });
    }
  }

  /** Every agent that joined or was attached, and is not revoked. */
  list(): readonly access.KnownAgent[] {
    const known = this.#listed;
    if (known !== undefined && performance.now() - known.at < FRESH_MS) return known.agents;
    const { mirror } = this.#store;
    const identities = new Map<string, IdentityRecord>();
    for (const text of mirror.under(`${IDENTITIES_PREFIX}leaf/`)) {
      const identity = decodeIdentity(text);
      if (identity !== undefined && identity.revoked === undefined) identities.set(identity.identity, identity);
    }
    const agents = mirror.under(ROSTER_PREFIX).flatMap((text) => {
      const entry = decode(text);
      if (entry === undefined) return [];
      const issuedAtMs = identities.get(identityOf(entry))?.issuedAtMs ?? 0;
      identities.delete(identityOf(entry));
      return shown(entry, issuedAtMs);
    });
    const strangers = [...identities.values()].map(neverAttached);
    this.#listed = { at: performance.now(), agents: [...agents, ...strangers] };
    return this.#listed.agents;
  }

  /** What is to be written; undefined: it is known already, or not to be believed. */
  #due(proxy: string, told: access.KnownAgent): Entry | undefined {
    const { mirror } = this.#store;
    const { leaf, agent } = told;
    if (!isName(leaf) || !isName(agent)) return undefined;
    const identity = identityOf(told);
    const joined = mirror.get(identityKey(identity));
    if (joined === undefined || decodeIdentity(joined)?.revoked !== undefined) return undefined;
    const text = mirror.get(rosterKey(identity));
    const known = text === undefined ? undefined : decode(text);
    if (known === undefined && mirror.under(ROSTER_PREFIX).length >= MAX_AGENTS) return undefined;
    const absentMs = Number(told.absentMs);
    const nodes = told.nodes
      .filter(({ name }) => isName(name))
      .slice(0, MAX_NODES)
      .map(({ name, ports }) => ({ name, ports: ports.slice(0, MAX_PORTS) }));
    const detail = absentMs === 0 ? '' : told.detail.slice(0, MAX_DETAIL).replaceAll(/[^\x20-\x7e]/g, '?') || 'it left';
    const entry = { leaf, agent, nodes, seenAtMs: Date.now() - absentMs, proxy, detail };
    const isSame = known !== undefined && JSON.stringify(known.nodes) === JSON.stringify(nodes);
    if (isSame && absentMs === 0 && known.detail === '') return undefined;
    if (isSame && absentMs > 0 && known.detail !== '' && entry.seenAtMs < known.seenAtMs + SAME_DEPARTURE_MS) {
      return undefined;
    }
    return entry;
  }
}

function identityOf({ leaf, agent }: { readonly leaf: string; readonly agent: string }): string {
  return `leaf/${leaf}/agent/${agent}`;
}

/** @param issuedAtMs Of its newest certificate: it was there then, whatever root proxies could tell. */
function shown({ leaf, agent, nodes, seenAtMs, proxy, detail }: Entry, issuedAtMs: number): access.KnownAgent {
  const absentMs = absence(Math.max(seenAtMs, issuedAtMs));
  const named = nodes.map((node) => ({ ...node, machine: '' }));
  return { leaf, agent, nodes: named, absentMs, lastProxy: proxy, detail: issuedAtMs > seenAtMs ? '' : detail };
}

function neverAttached({ identity, issuedAtMs }: IdentityRecord): access.KnownAgent {
  const [, leaf = '', , agent = ''] = identity.split('/');
  return { leaf, agent, nodes: [], absentMs: absence(issuedAtMs), lastProxy: '', detail: '' };
}

/** 0 would say that it is there. */
function absence(sinceMs: number): bigint {
  return BigInt(Math.max(1, Date.now() - sinceMs));
}

function decode(text: string): Entry | undefined {
  try {
    return record.safeParse(JSON.parse(text)).data;
  } catch {
    return undefined;
  }
}

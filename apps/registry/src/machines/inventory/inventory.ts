import { INVENTORY_PREFIX, decodeIdentity, identityKey, inventoryKey } from '@xylem/pki';
import type { IdentityRecord } from '@xylem/pki';
import { isName, parseAddressLabel } from '@xylem/base';
import { isUnsupportedAgent } from '@xylem/status/upgrades';
import type { tunnel } from '@xylem/wire';
import type { access } from '@xylem/wire/access';
import * as z from 'zod';
import { scanJoinedAgents } from './joined-agents.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { addressReportSchema, rootReportSchema } from './address-reports.ts';
import { ASSUMED_CERTIFICATE_TTL_MS, recordUnknownAgents } from './unknown-agents.ts';
import { jsonDecoder } from '../../store/collection.ts';

const versionText = z.string().regex(/^[\x20-\x7e]{0,128}$/);
/** An invalid report counts as missing. */
const softwareSchema = z
  .object({
    version: versionText,
    installedVersion: versionText,
    capabilities: z.array(z.string().refine(isName)).max(64),
    acceptsUpgrades: z.boolean(),
  })
  .optional()
  .catch(undefined);

const record = z.object({
  leaf: z.string(),
  agent: z.string(),
  nodes: z.array(
    z.object({
      name: z.string(),
      ports: z.array(z.int()),
      isCluster: z.boolean().optional(),
      databaseProtocol: z.string().optional(),
      restriction: z.string().optional(),
      sshPorts: z.object({ ports: z.array(z.int()) }).optional(),
    }),
  ),
  /** Absent if the agent, or the root proxy that reported it, is of an older release. */
  addresses: addressReportSchema,
  root: rootReportSchema,
  presence: z.object({ distance: z.int(), isMetered: z.boolean(), wasStopped: z.boolean() }).optional(),
  /** Release 0.8 ignores it, and drops it when it rewrites the entry. */
  software: softwareSchema,
  /** When the agent was last known to be connected, and to which root proxy. */
  seenAtMs: z.int(),
  proxy: z.string(),
  /** Why the agent's last tunnel closed, or an empty string while it is connected. */
  detail: z.string(),
});

type Entry = z.output<typeof record>;

/** Limits on the details stored per agent. */
export const MAX_NODES = 64;
const MAX_ADDRESS_NODES = 1_024;
export const MAX_PORTS = 16;
const MAX_DETAIL = 120;
/** Every root proxy reports the same disconnect, so reports within this window are treated as duplicates. */
const SAME_DEPARTURE_MS = 10_000;
const BATCH = 64;
const NOT_RENEWED = 'it has not renewed its certificate since';

/** Records agents in the store as they connect, disconnect or change, so that offline agents can be listed. */
export class RegistryInventory {
  readonly #store: RegistryStore;

  constructor(store: RegistryStore) {
    this.#store = store;
  }

  /** Stores the changes in a root proxy's report. Rejects with a StoreDownError. */
  async report(proxy: string, agents: readonly access.KnownAgent[]): Promise<void> {
    const due: Entry[] = [];
    const valid = agents.filter(({ leaf, agent }) => isName(leaf) && isName(agent));
    const recorded = await recordUnknownAgents(this.#store, valid.map(formatAgentIdentity));
    for (const agent of valid) {
      const identity = formatAgentIdentity(agent);
      const joined = this.#store.mirror.get(identityKey(identity));
      // Only agents with an identity get an entry, so a root proxy cannot fill the store with invented ones.
      const isListed = joined === undefined ? recorded.has(identity) : decodeIdentity(joined)?.revoked === undefined;
      const entry = isListed ? this.#buildUpdate(proxy, agent) : undefined;
      if (entry !== undefined) due.push(entry);
    }
    for (let at = 0; at < due.length; at += BATCH) {
      const steps = due.slice(at, at + BATCH).map((entry) => ({
        type: 'put' as const,
        key: inventoryKey(formatAgentIdentity(entry)),
        value: JSON.stringify(entry),
        lease: 0n,
      }));
      await this.#store.commit({ compares: [], steps });
    }
  }

  /** Returns the entry to store, or undefined if the report is redundant. */
  #buildUpdate(proxy: string, reported: access.KnownAgent): Entry | undefined {
    const { mirror } = this.#store;
    const { leaf, agent } = reported;
    const identity = formatAgentIdentity(reported);
    const text = mirror.get(inventoryKey(identity));
    const known = text === undefined ? undefined : decodeInventoryEntry(text);
    const absentMs = Number(reported.absentMs);
    const nodes = reported.nodes
      .filter(({ name }) => isName(name))
      // Beyond `MAX_NODES`, keep only the nodes that access decisions need: databases, and nodes whose kind cannot be
      // inferred from their name.
      .filter(
        ({ name, isCluster, databaseProtocol }, index) =>
          index < MAX_NODES ||
          (index < MAX_ADDRESS_NODES && ((isCluster ?? databaseProtocol) !== undefined || parseAddressLabel(name))),
      )
      .map(({ name, ports, isCluster, sshPorts, databaseProtocol, restriction }) => ({
        name,
        ports: ports.slice(0, MAX_PORTS),
        ...(isCluster !== undefined && { isCluster }),
        ...(databaseProtocol !== undefined && isName(databaseProtocol) && { databaseProtocol }),
        ...(restriction !== undefined && isName(restriction) && { restriction }),
        ...(sshPorts && { sshPorts: { ports: sshPorts.ports.slice(0, MAX_PORTS) } }),
      }));
    const detail =
      absentMs === 0 ? '' : reported.detail.slice(0, MAX_DETAIL).replaceAll(/[^\x20-\x7e]/g, '?') || 'disconnected';
    const addresses = addressReportSchema.parse(reported.addresses);
    const root = rootReportSchema.parse(reported.root);
    // Keep the stored port if none is reported. The root proxy at the end of a relayed tunnel cannot see which port
    // accepted it.
    if (root?.acceptedPort === 0) root.acceptedPort = known?.root?.acceptedPort ?? 0;
    const { presence } = reported;
    // A root proxy of 0.8 reports no version. Keeping the stored one also keeps its reports from causing writes.
    const software = softwareSchema.parse({ version: reported.version, ...reported.installation }) ?? known?.software;
    const seenAtMs = Date.now() - absentMs;
    const entry = { leaf, agent, nodes, addresses, root, presence, software, seenAtMs, proxy, detail };
    const isSame =
      known !== undefined &&
      JSON.stringify([known.nodes, known.addresses, known.root, known.presence, known.software]) ===
        JSON.stringify([nodes, addresses, root, presence, software]);
    if (isSame && absentMs === 0 && known.detail === '') return undefined;
    if (isSame && absentMs > 0 && known.detail !== '' && entry.seenAtMs < known.seenAtMs + SAME_DEPARTURE_MS) {
      return undefined;
    }
    return entry;
  }
}

/** Returns the nodes that were closed or locked when their agents were last seen, in one leaf cluster or in all. */
export function listRestrictedNodes(
  mirror: RegistryStore['mirror'],
  site?: string,
): readonly Readonly<Record<'leaf' | 'name' | 'restriction', string>>[] {
  return mirror
    .range(site === undefined ? INVENTORY_PREFIX : inventoryKey(`leaf/${site}/`))
    .flatMap(({ value: text }) => (text.includes('"restriction"') ? (decodeInventoryEntry(text) ?? []) : []))
    .flatMap(({ leaf, nodes }) =>
      nodes.flatMap(({ name, restriction }) => (restriction ? { leaf, name, restriction } : [])),
    );
}

/** Returns the nodes of joined agents that offer port 22 or another known SSH server, such as `web.berlin`. */
export function listSshServers(mirror: RegistryStore['mirror']): readonly string[] {
  const names = [...scanJoinedAgents(mirror)].flatMap(({ leaf, identity }) => {
    const text = mirror.get(inventoryKey(identity)) ?? '';
    const nodes = /[[,]22[\],]|"sshPorts"/.test(text) ? (decodeInventoryEntry(text)?.nodes ?? []) : [];
    return nodes.filter(({ ports, sshPorts }) => ports.includes(22) || sshPorts).map(({ name }) => `${name}.${leaf}`);
  });
  return [...new Set(names)];
}

/** Returns the joined agents that were below the support window when they were last seen, as `site/agent`. */
export function listUnsupportedAgents(mirror: RegistryStore['mirror']): readonly string[] {
  return [...scanJoinedAgents(mirror)].flatMap(({ identity }) => {
    // Every supported agent reports this, also in an entry that has no version. Decoding a whole fleet takes seconds.
    const text = mirror.get(inventoryKey(identity));
    const entry = text?.includes('"enforcesAppRules":true') === false ? decodeInventoryEntry(text) : undefined;
    if (entry === undefined || (entry.software && !isUnsupportedAgent(entry.software.version))) return [];
    return `${entry.leaf}/${entry.agent}`;
  });
}

/** Describes an agent as root proxies last reported it. An agent with no reported disconnect counts as connected. */
export function describeKnownAgent(mirror: RegistryStore['mirror'], identity: IdentityRecord): access.KnownAgent {
  const text = mirror.get(inventoryKey(identity.identity));
  const entry = text === undefined ? undefined : decodeInventoryEntry(text);
  if (entry === undefined) return neverAttached(identity);
  const known = { ...toKnownAgent(entry, identity.issuedAtMs), ...(entry.root && { root: entry.root }) };
  if (entry.software !== undefined) {
    const { version: _version, ...installation } = entry.software;
    known.installation = installation;
  }
  // A running agent renews its certificate. If the certificate has expired, the agent is offline, even if no root proxy
  // reported the disconnect.
  return entry.detail === '' && identity.notAfterMs > Date.now() ? { ...known, absentMs: 0n } : known;
}

/** Returns the apps' upstreams to which an agent last could not connect. */
export function listFailedAppChecks(
  mirror: RegistryStore['mirror'],
  agent: Pick<access.KnownAgent, 'leaf' | 'agent'>,
): readonly tunnel.FailedAppCheck[] {
  const text = mirror.get(inventoryKey(formatAgentIdentity(agent))) ?? '';
  return (text.includes('"failedAppChecks"') && decodeInventoryEntry(text)?.addresses?.failedAppChecks?.checks) || [];
}

/** Describes an agent as if it were offline, because root proxies know which agents are connected. */
export function describeToRootProxy(
  identity: IdentityRecord,
  entryText: string | undefined,
  includesAddresses: boolean,
): access.KnownAgent {
  const entry = entryText === undefined ? undefined : decodeInventoryEntry(entryText);
  if (entry === undefined) return neverAttached(identity);
  const validity = { notBeforeMs: BigInt(identity.issuedAtMs), notAfterMs: BigInt(identity.notAfterMs) };
  const stored = includesAddresses && entry.addresses && { storedAddresses: entry.addresses };
  const agent = { ...toKnownAgent(entry, identity.issuedAtMs), ...validity, ...stored };
  // Give an expired agent a `detail`. If `detail` is empty, a root proxy assumes that the agent was connected until
  // that root proxy started.
  return agent.detail === '' && identity.notAfterMs <= Date.now() ? { ...agent, detail: NOT_RENEWED } : agent;
}

function formatAgentIdentity({ leaf, agent }: { readonly leaf: string; readonly agent: string }): string {
  return `leaf/${leaf}/agent/${agent}`;
}

/**
 * Converts an inventory entry to its API form. `issuedAtMs` is the time of the agent's last renewal, when the agent is
 * also known to have been online.
 */
function toKnownAgent(entry: Entry, issuedAtMs: number): access.KnownAgent {
  const { leaf, agent, nodes, software, seenAtMs, proxy, detail } = entry;
  const absentMs = absence(Math.max(seenAtMs, issuedAtMs));
  const named = nodes.map((node) => ({ ...node, machine: '' }));
  const absent = { absentMs, lastProxy: proxy, detail: issuedAtMs > seenAtMs ? '' : detail };
  return { leaf, agent, nodes: named, ...absent, ...(software && { version: software.version }) };
}

function neverAttached({ identity, issuedAtMs, notAfterMs }: IdentityRecord): access.KnownAgent {
  const [, leaf = '', , agent = ''] = identity.split('/');
  // An agent that was found after a restore has no issue time.
  const seenAtMs = issuedAtMs === 0 ? notAfterMs - ASSUMED_CERTIFICATE_TTL_MS : issuedAtMs;
  return { leaf, agent, nodes: [], absentMs: absence(seenAtMs), lastProxy: '', detail: '' };
}

/** Returns the time offline, which is at least 1 ms because 0 means that the agent is connected. */
function absence(sinceMs: number): bigint {
  return BigInt(Math.max(1, Date.now() - sinceMs));
}

export const decodeInventoryEntry = jsonDecoder<Entry>(record);

/** Chooses the names that devices receive. A device never receives a name that is in use or reserved. */
import { isName } from '@xylem/base';
import { IDENTITIES_PREFIX, TOKENS_PREFIX, decodeIdentity, decodeToken, identityKey } from '@xylem/pki';
import { listUpstreams } from '@xylem/policy';
import type { ActivePolicy } from '../../access/policy/active-policy.ts';
import { labelsKey } from '../../store/records/label-record.ts';
import { StoreDownError } from '../../store/registry-store.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { WORKLOAD_RULES_PREFIX, decodeWorkloadRule } from '../../store/records/workload-records.ts';
import { PROXIES_PREFIX, findServedSite } from '../site-end.ts';
import { FLEET_TOKENS_PREFIX, decodeFleetToken, fleetOwnerKey, formatDeviceIdentity } from './records.ts';
import type { FleetDeviceRecord, FleetName } from './records.ts';

const MAX_NAME = 63;
const SHORT_ID = 6;

/** Replaces the placeholders of a template. The host name is shortened if the result would be too long. */
export function expandSiteTemplate(template: string, hostname: string, id: string): string {
  const parts = template.replaceAll('{id}', id).split('{hostname}');
  const room = Math.floor((MAX_NAME - parts.join('').length) / Math.max(1, parts.length - 1));
  return parts.join(truncateName(hostname, Math.max(1, room)));
}

/** Reports whether a template has only known placeholders and always expands to a valid name. */
export function isSiteTemplate(template: string): boolean {
  return isName(expandSiteTemplate(template, 'h', '0'.repeat(12)));
}

/** Returns the names that a device may receive, in order of preference. */
export function listCandidateNames({ id, leaf, agent, isShared }: FleetDeviceRecord): readonly FleetName[] {
  const alternatives = [id.slice(0, SHORT_ID), id].map((suffix) => {
    const name = `${truncateName(isShared ? agent : leaf, MAX_NAME - suffix.length - 1)}-${suffix}`;
    return isShared ? { leaf, agent: name, isShared } : { leaf: name, agent, isShared };
  });
  return [{ leaf, agent, isShared }, ...alternatives];
}

function truncateName(name: string, length: number): string {
  return name.slice(0, length).replace(/-+$/, '');
}

export class FleetNameChecker {
  readonly #store: RegistryStore;
  readonly #policy: ActivePolicy;
  /**
   * Caches the leaf cluster names in each list of records. The mirror returns the same array until a record changes.
   */
  readonly #named = new WeakMap<readonly string[], ReadonlySet<string | undefined>>();

  constructor(store: RegistryStore, policy: ActivePolicy) {
    this.#store = store;
    this.#policy = policy;
  }

  /**
   * Reports whether a name is unused. A revoked agent still occupies its name. Rejects with a StoreDownError. To
   * reserve the name, the caller must create the record at `fleetOwnerKey`.
   */
  async isFree(name: FleetName): Promise<boolean> {
    const store = this.#store;
    const isAbsent = async (key: string): Promise<boolean> => (await store.read(key, String)).record === undefined;
    if (name.isShared) return isAbsent(identityKey(formatDeviceIdentity(name)));
    if (this.#isReserved(name.leaf)) return false;
    const [agents, ...absent] = await Promise.all([
      store.list(`${IDENTITIES_PREFIX}leaf/${name.leaf}/`, String),
      isAbsent(fleetOwnerKey(name)),
      isAbsent(labelsKey(name.leaf)),
    ]);
    return agents.length === 0 && absent.every(Boolean);
  }

  /**
   * Reports whether a leaf cluster name is reserved because the policy, a publication, a token, a workload rule or
   * a site proxy refers to it.
   */
  #isReserved(leaf: string): boolean {
    if (!this.#policy.known) throw new StoreDownError('the registry has not loaded the policy yet');
    const { policy, published } = this.#policy.rules;
    return (
      policy.rules.some(({ leaves }) => leaves.includes(leaf)) ||
      [...(policy.apps?.values() ?? []), ...published.values()]
        .flatMap(listUpstreams)
        .some((target) => target.leaf === leaf) ||
      this.#readNamed(TOKENS_PREFIX, (text) => decodeToken(text)?.leaf).has(leaf) ||
      this.#readNamed(PROXIES_PREFIX, (text) => findServedSite(decodeIdentity(text))).has(leaf) ||
      this.#readNamed(FLEET_TOKENS_PREFIX, (text) => decodeFleetToken(text)?.leaf).has(leaf) ||
      this.#readNamed(WORKLOAD_RULES_PREFIX, (text) => decodeWorkloadRule(text)?.leaf).has(leaf)
    );
  }

  #readNamed(prefix: string, readLeaf: (text: string) => string | undefined): ReadonlySet<string | undefined> {
    const texts = this.#store.mirror.under(prefix);
    return this.#named.getOrInsertComputed(texts, () => new Set(texts.map(readLeaf)));
  }
}

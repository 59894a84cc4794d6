/**
 * Knows which registries and root proxies exist, whether or not they are running, so that an answer that is gathered
 * from several services can name those that it does not cover.
 *
 * Root proxies are known by their identities. Registries have none in the store, so each one that shares an etcd keeps
 * a record of itself, and a heartbeat.
 */
import type { AuditLog } from '@xylem/audit';
import { listFirst, parseJson } from '@xylem/base';
import type { RegistryRunner } from '@xylem/discovery';
import { formatHostPort, parseHostPort } from '@xylem/net';
import { IDENTITIES_PREFIX, decodeIdentity, getLatestExpiry } from '@xylem/pki';
import { reachableHost } from '@xylem/service';
import type { access } from '@xylem/wire/access';
import type { registry as wire } from '@xylem/wire/registry';
import * as z from 'zod';
import type { RegistrySettings } from '../../config.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { commitAudited, planDeletion, retryOnConflict } from '../../store/transaction.ts';
import type { ChangeConfirmations } from '../updates/confirmations.ts';
import { HEARTBEATS_PREFIX, REGISTRIES_PREFIX, REPLICAS_PREFIX } from '../../store/records/roster-record.ts';
import type { IdentityRecord } from '@xylem/pki';

export interface ServiceRosterDeps {
  readonly settings: Pick<RegistrySettings, 'id' | 'listen' | 'enrol' | 'store' | 'storage'>;
  readonly store: RegistryStore;
  readonly audit: AuditLog;
  readonly replica: Pick<RegistryRunner, 'listRunning' | 'rollbackError'>;
  readonly confirmations: Pick<ChangeConfirmations, 'listLost'>;
}

const CHECK_INTERVAL_MS = 5_000;
const HEARTBEAT_MS = 10_000;
/** A service that has been absent for this long is reported. A restart takes less. */
const ABSENT_MS = 30_000;
const MAX_NAMED = 5;
/** Release 0.8 writes no `hasHeartbeat`, so after a downgrade an old heartbeat does not count. */
const record = z.object({ id: z.string(), address: z.string(), hasHeartbeat: z.boolean().optional() });
const heartbeat = z.object({ id: z.string(), atMs: z.number() });
const decodeRecord = (text: string): z.output<typeof record> | undefined => record.safeParse(parseJson(text)).data;

export class ServiceRoster {
  readonly #deps: ServiceRosterDeps;
  readonly #key: string;
  readonly #startedAtMs = Date.now();
  #timer: NodeJS.Timeout | undefined;
  #beatAtMs = 0;
  /** The registries without a recent heartbeat, each with the time of its last one if it has had any. */
  #silent: ReadonlyMap<string, number | undefined> = new Map();
  /** Since when this registry has seen each stopped root proxy as stopped. */
  #stopped: ReadonlyMap<string, number> = new Map();

  constructor(deps: ServiceRosterDeps) {
    this.#deps = deps;
    this.#key = REGISTRIES_PREFIX + deps.settings.id;
  }

  /**
   * Stores this registry's record, stores it again if it is removed while the registry runs, and watches for absent
   * services. Never rejects.
   */
  async join(port: number): Promise<void> {
    const { settings, store, replica } = this.#deps;
    const host = parseHostPort(settings.enrol.advertise ?? '')?.host ?? reachableHost(settings.listen);
    const value = JSON.stringify({ id: settings.id, address: formatHostPort({ host, port }), hasHeartbeat: true });
    let isStored = false;
    const check = async (): Promise<void> => {
      this.#findStoppedProxies();
      if (replica.rollbackError !== '') return;
      const stored = store.mirror.get(this.#key);
      // Another address is overwritten only once, so that two registries with one ID do not write in turn for ever.
      isStored = stored === value || (isStored && stored !== undefined);
      isStored ||= await this.#put(this.#key, value);
      // While the store fails, the others cannot write their heartbeats either.
      this.#silent = isStored ? await this.#exchangeHeartbeats().catch(() => new Map<string, never>()) : new Map();
    };
    this.#timer = setInterval(() => void check(), CHECK_INTERVAL_MS).unref();
    await check();
  }

  /** Writes this registry's heartbeat if one is due, and returns the silent registries. */
  async #exchangeHeartbeats(): Promise<ReadonlyMap<string, number | undefined>> {
    const { settings, store } = this.#deps;
    const nowMs = Date.now();
    if (Math.abs(nowMs - this.#beatAtMs) >= HEARTBEAT_MS) {
      if (!(await this.#put(HEARTBEATS_PREFIX + settings.id, JSON.stringify({ id: settings.id, atMs: nowMs }))))
        return new Map();
      this.#beatAtMs = nowMs;
    }
    const others = this.#readOthers();
    if (others.length === 0) return new Map();
    const beats = await store.list(HEARTBEATS_PREFIX, (text) => heartbeat.safeParse(parseJson(text)).data);
    const lastMs = new Map(beats.map((beat) => [beat.record?.id, beat.record?.atMs]));
    const all = others.map(({ id, hasHeartbeat }) => [id, hasHeartbeat === true ? lastMs.get(id) : undefined] as const);
    return new Map(all.filter(([, atMs]) => nowMs - (atMs ?? this.#startedAtMs) > ABSENT_MS));
  }

  /** Writes nothing to the embedded store, which no other registry reads. Only a restore lists registries there. */
  #put(key: string, value: string): Promise<boolean> {
    if (this.#deps.settings.store.kind === 'embedded') return Promise.resolve(true);
    return this.#deps.store
      .commit({ compares: [], steps: [{ type: 'put', key, value, lease: 0n }] })
      .catch(() => false);
  }

  /** Remembers whether a root proxy that has registered is a replica. If the write fails, its next session repeats it. */
  registered(proxy: string, isReplica: boolean): void {
    const [{ store }, key] = [this.#deps, REPLICAS_PREFIX + proxy];
    if (isReplica === (store.mirror.get(key) !== undefined)) return;
    const put = { compares: [], steps: [{ type: 'put', key, value: '{}', lease: 0n }] } as const;
    void store.commit(isReplica ? put : planDeletion(key)).catch(() => undefined);
  }

  /** Whether an identity is that of a replica that has shut down. Nothing waits for it, and it may never return. */
  isRetired(identity: string): boolean {
    const proxy = identity.slice('proxy/'.length);
    return (
      identity.startsWith('proxy/') &&
      this.#deps.store.mirror.get(REPLICAS_PREFIX + proxy) !== undefined &&
      !this.#listRunning().includes(proxy)
    );
  }

  /** Includes the lost root proxies, which may still be running. */
  #listRunning(): string[] {
    return [...this.#deps.replica.listRunning(), ...this.#deps.confirmations.listLost()];
  }

  /** A root proxy that stops in order has uploaded its files to the bucket, unless it is a site proxy. */
  #findStoppedProxies(): void {
    const { stoppedProxies, siteProxies, retiredReplicas } = this.list({ sinceMs: 0 });
    const hasFiles = (name: string): boolean =>
      siteProxies.includes(name) || (this.#deps.settings.storage === undefined && !retiredReplicas.includes(name));
    this.#stopped = new Map(
      stoppedProxies.filter(hasFiles).map((name) => [name, this.#stopped.get(name) ?? Date.now()]),
    );
  }

  /** Describes the absent services that make searches incomplete. `ChangeConfirmations` describes lost root proxies. */
  listWarnings(): access.HealthProblem[] {
    const { otherRegistries, stoppedProxies } = this.list({ sinceMs: 0 });
    const registries = otherRegistries.map(({ id }) => id).filter((id) => this.#silent.has(id));
    const proxies = stoppedProxies.filter((name) => Date.now() - (this.#stopped.get(name) ?? Infinity) > ABSENT_MS);
    const old = this.#readOthers().flatMap(({ id, hasHeartbeat }) => (hasHeartbeat === true ? [] : id));
    return [
      ...describeAbsent(
        'registry',
        registries.filter((id) => !old.includes(id)),
        'not running',
      ),
      ...describeOld(registries.filter((id) => old.includes(id))),
      ...describeAbsent('proxy', proxies, 'stopped'),
    ];
  }

  /** Removes this registry's record, because it stops in order and its audit log is in a bucket. Never rejects. */
  async leave(): Promise<void> {
    const { settings, store } = this.#deps;
    if (settings.store.kind === 'embedded') return;
    this.close();
    await store.commit(planDeletion(this.#key, HEARTBEATS_PREFIX + settings.id)).catch(() => undefined);
  }

  /** Returns false if no such registry is known. */
  remove(id: string, actor: string): Promise<boolean> {
    const { store, audit } = this.#deps;
    return retryOnConflict(async () => {
      const { key, record: found } = await store.read(REGISTRIES_PREFIX + id, decodeRecord);
      if (found === undefined) return false;
      const entry = { kind: 'registry.removed', actor, subject: `registry/${id}` } as const;
      return (await commitAudited({ store, audit }, planDeletion(key, HEARTBEATS_PREFIX + id), entry)) || undefined;
    });
  }

  list({ sinceMs }: wire.ListServicesRequest): wire.ListServicesResponse {
    const { store } = this.#deps;
    const running = this.#listRunning();
    const identities = store.mirror.under(`${IDENTITIES_PREFIX}proxy/`).flatMap((text) => decodeIdentity(text) ?? []);
    const valid = identities.filter((each) => !each.revoked && getLatestExpiry(each) >= sinceMs);
    const toName = ({ identity }: IdentityRecord): string => identity.slice('proxy/'.length);
    const stopped = valid.map(toName).filter((name) => !running.includes(name));
    return {
      otherRegistries: this.listOtherRegistries(),
      runningProxies: running,
      stoppedProxies: stopped,
      retiredReplicas: stopped.filter((name) => store.mirror.get(REPLICAS_PREFIX + name) !== undefined),
      siteProxies: identities.filter(({ site }) => site !== undefined).map(toName),
    };
  }

  listOtherRegistries(): wire.KnownRegistry[] {
    return this.#readOthers().map(({ id, address }) => {
      const lastMs = this.#silent.get(id);
      return { id, address, ...(lastMs !== undefined && { stoppedByMs: lastMs + ABSENT_MS }) };
    });
  }

  #readOthers(): z.output<typeof record>[] {
    const { settings, store } = this.#deps;
    const registries = store.mirror.under(REGISTRIES_PREFIX).flatMap((text) => decodeRecord(text) ?? []);
    return registries.filter(({ id }) => id !== settings.id);
  }

  close(): void {
    clearInterval(this.#timer);
  }
}

/** Release 0.8 has no heartbeat, so only a search, which calls each registry, can tell whether these are running. */
function describeOld(ids: readonly string[]): access.HealthProblem[] {
  if (ids.length === 0) return [];
  const problem = `cannot tell whether these registries of release 0.8 are running: ${listFirst(ids, MAX_NAMED)}`;
  const detail = `${problem}; finish the upgrade, or run xylem audit, which names those that do not respond`;
  return [{ component: 'membership', subject: 'registries of release 0.8', detail }];
}

function describeAbsent(kind: 'registry' | 'proxy', names: readonly string[], state: string): access.HealthProblem[] {
  if (names.length === 0) return [];
  const [one, many, files] =
    kind === 'registry'
      ? ['registry', 'registries', 'audit files']
      : ['root proxy', 'root proxies', 'audit files and recordings'];
  const subject = names.length === 1 ? `${one} ${names.join()} is` : `${names.length} ${many} are`;
  const command = `xylem identities rm ${names.map((name) => `${kind}/${name}`).join(' ')}`;
  const remedy = `if that is for good, copy the ${files}, and run: ${command}`;
  const detail = `${subject} ${state}, so searches that reach back to that time are incomplete; ${remedy}`;
  return [{ component: 'membership', subject: `absent ${many}`, detail }];
}

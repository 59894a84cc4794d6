/**
 * Knows which registries and root proxies exist, whether or not they are running, so that an answer that is gathered
 * from several services can name those that it does not cover.
 *
 * Root proxies are known by their identities. Registries have none in the store, so each one that shares an etcd keeps
 * a record of itself.
 */
import type { AuditLog } from '@xylem/audit';
import { parseJson } from '@xylem/base';
import type { RegistryRunner } from '@xylem/discovery';
import { formatHostPort, parseHostPort } from '@xylem/net';
import { IDENTITIES_PREFIX, decodeIdentity, getLatestExpiry } from '@xylem/pki';
import { reachableHost } from '@xylem/service';
import type { registry as wire } from '@xylem/wire/registry';
import * as z from 'zod';
import type { RegistrySettings } from '../../config.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { commitAudited, planDeletion, retryOnConflict } from '../../store/transaction.ts';
import type { ChangeConfirmations } from '../updates/confirmations.ts';
import { REGISTRIES_PREFIX } from '../../store/records/roster-record.ts';
import type { IdentityRecord } from '@xylem/pki';

export interface ServiceRosterDeps {
  readonly settings: Pick<RegistrySettings, 'id' | 'listen' | 'enrol' | 'store'>;
  readonly store: RegistryStore;
  readonly audit: AuditLog;
  readonly replica: Pick<RegistryRunner, 'listRunning' | 'rollbackError'>;
  readonly confirmations: Pick<ChangeConfirmations, 'listLost'>;
}

const CHECK_INTERVAL_MS = 5_000;
const record = z.object({ id: z.string(), address: z.string() });
const decodeRecord = (text: string): wire.KnownRegistry | undefined => record.safeParse(parseJson(text)).data;

export class ServiceRoster {
  readonly #deps: ServiceRosterDeps;
  readonly #key: string;
  #timer: NodeJS.Timeout | undefined;

  constructor(deps: ServiceRosterDeps) {
    this.#deps = deps;
    this.#key = REGISTRIES_PREFIX + deps.settings.id;
  }

  /** Stores this registry's record, and stores it again if it is removed while the registry runs. Never rejects. */
  async join(port: number): Promise<void> {
    const { settings, store, replica } = this.#deps;
    if (settings.store.kind === 'embedded') return;
    const host = parseHostPort(settings.enrol.advertise ?? '')?.host ?? reachableHost(settings.listen);
    const value = JSON.stringify({ id: settings.id, address: formatHostPort({ host, port }) });
    let isStored = false;
    const check = async (): Promise<void> => {
      const stored = store.mirror.get(this.#key);
      // Another address is overwritten only once, so that two registries with one ID do not write in turn for ever.
      isStored = stored === value || (isStored && stored !== undefined);
      if (isStored || replica.rollbackError !== '') return;
      const steps = [{ type: 'put', key: this.#key, value, lease: 0n } as const];
      isStored = await store.commit({ compares: [], steps }).catch(() => false);
    };
    this.#timer = setInterval(() => void check(), CHECK_INTERVAL_MS).unref();
    await check();
  }

  /** Removes this registry's record, because it stops in order and its audit log is in a bucket. Never rejects. */
  async leave(): Promise<void> {
    if (this.#timer === undefined) return;
    this.close();
    await this.#deps.store.commit(planDeletion(this.#key)).catch(() => undefined);
  }

  /** Returns false if no such registry is known. */
  remove(id: string, actor: string): Promise<boolean> {
    const { store, audit } = this.#deps;
    return retryOnConflict(async () => {
      const { key, record: found } = await store.read(REGISTRIES_PREFIX + id, decodeRecord);
      if (found === undefined) return false;
      const entry = { kind: 'registry.removed', actor, subject: `registry/${id}` } as const;
      return (await commitAudited({ store, audit }, planDeletion(key), entry)) || undefined;
    });
  }

  list({ sinceMs }: wire.ListServicesRequest): wire.ListServicesResponse {
    const { store, replica, confirmations } = this.#deps;
    const running = [...replica.listRunning(), ...confirmations.listLost()];
    const identities = store.mirror.under(`${IDENTITIES_PREFIX}proxy/`).flatMap((text) => decodeIdentity(text) ?? []);
    const valid = identities.filter((each) => !each.revoked && getLatestExpiry(each) >= sinceMs);
    const toName = ({ identity }: IdentityRecord): string => identity.slice('proxy/'.length);
    return {
      otherRegistries: this.listOtherRegistries(),
      runningProxies: running,
      stoppedProxies: valid.map(toName).filter((name) => !running.includes(name)),
      siteProxies: identities.filter(({ site }) => site !== undefined).map(toName),
    };
  }

  listOtherRegistries(): wire.KnownRegistry[] {
    const { settings, store } = this.#deps;
    const registries = store.mirror.under(REGISTRIES_PREFIX).flatMap((text) => decodeRecord(text) ?? []);
    return registries.filter(({ id }) => id !== settings.id);
  }

  close(): void {
    clearInterval(this.#timer);
  }
}

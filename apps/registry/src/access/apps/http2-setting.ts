import * as z from 'zod';
import { suggest } from '@xylem/base';
import type { AuditLog } from '@xylem/audit';
import { RegistryRequestError, notFoundError } from '@xylem/operations/errors';
import { HTTP2_KEY } from '@xylem/pki';
import { parseAppKey } from '@xylem/policy';
import type { access } from '@xylem/wire/access';
import type { admin } from '@xylem/wire/admin';
import type { ActivePolicy } from '../policy/active-policy.ts';
import { APPLY_PROGRESS_KEY } from '../../store/records/apply-records.ts';
import { jsonDecoder } from '../../store/collection.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { commitAudited, planWrite, retryOnConflict } from '../../store/transaction.ts';

const decodeSetting = jsonDecoder(
  z.object({
    isEnabled: z.boolean(),
    hosts: z.array(z.object({ host: z.string(), isEnabled: z.boolean() })).default([]),
  }),
);

/** Only a new deployment gets a record at its creation. Without one, HTTP/2 stays off. */
const UNSET: access.Http2Setting = { isEnabled: false, hosts: [] };

interface Http2SettingDeps {
  readonly store: RegistryStore;
  readonly activePolicy: ActivePolicy;
  readonly audit: AuditLog;
}

/**
 * Stores whether browsers get HTTP/2 for apps and published hosts. The setting is not part of the policy, because its
 * default depends on the age of the deployment, and replacing the policy must not change it.
 */
export class Http2SettingStore {
  readonly #deps: Http2SettingDeps;

  constructor(deps: Http2SettingDeps) {
    this.#deps = deps;
    // A failed deletion is tried again after the next change.
    deps.activePolicy.onChange(() => void this.#deleteObsolete().catch(() => undefined));
  }

  get current(): access.Http2Setting {
    return this.#deps.store.mirror.decode(HTTP2_KEY, decodeSetting) ?? UNSET;
  }

  /** Rejects with a RegistryRequestError, a RecordError or a StoreDownError. */
  async set({ host: text, state }: admin.SetHttp2Request, actor: string): Promise<access.Http2Setting> {
    if (state !== 'on' && state !== 'off' && (state !== 'default' || text === ''))
      throw new RegistryRequestError('invalid', 'the state must be on or off, or default together with a host');
    const host = text === '' ? undefined : await this.#findHost(text);
    const isEnabled = state === 'on';
    const entry = { kind: 'http2.set', actor, subject: host ?? '*', details: { state } } as const;
    return retryOnConflict(async () => {
      const read = await this.#deps.store.read(HTTP2_KEY, decodeSetting);
      const before = read.record ?? UNSET;
      const others = before.hosts.filter((each) => each.host !== host);
      const record =
        host === undefined
          ? { ...before, isEnabled }
          : { ...before, hosts: state === 'default' ? others : [...others, { host, isEnabled }] };
      return (await commitAudited(this.#deps, planWrite(read, record), entry)) ? record : undefined;
    });
  }

  async #findHost(text: string): Promise<string> {
    const host = parseAppKey(text);
    if (!host.ok) throw new RegistryRequestError('invalid', host.why);
    await this.#deps.activePolicy.catchUp();
    if (this.#listHosts().has(host.value)) return host.value;
    if (this.#deps.activePolicy.rules.published.get(host.value)?.passthrough === true)
      throw new RegistryRequestError('invalid', `${host.value} uses TLS passthrough; set up HTTP/2 on its own server`);
    throw notFoundError(
      'invalid',
      `there is no app or published host ${host.value}`,
      suggest('see-apps', '', '', 'see xylem apps ls and xylem publish ls'),
    );
  }

  #listHosts(): ReadonlySet<string> {
    const { rules } = this.#deps.activePolicy;
    const published = [...rules.published.values()].filter(({ passthrough }) => passthrough !== true);
    return new Set([...(rules.policy.apps?.keys() ?? []), ...published.map(({ at }) => at)]);
  }

  async #deleteObsolete(): Promise<void> {
    const { store, activePolicy } = this.#deps;
    const [record, stored] = [this.current, store.mirror.entry(HTTP2_KEY)];
    if (stored === undefined || record.hosts.length === 0) return;
    // In these cases the active policy may lack hosts that exist.
    if (activePolicy.isUnreadable || store.mirror.get(APPLY_PROGRESS_KEY) !== undefined) return;
    const existing = this.#listHosts();
    const hosts = record.hosts.filter(({ host }) => existing.has(host));
    // The write depends on the mirrored revision, so a replica that lags cannot delete the setting of a newer host.
    if (hosts.length < record.hosts.length) await store.commit(planWrite({ ...stored, record }, { ...record, hosts }));
  }
}

import type { AuditLog } from '@xylem/audit';
import { foldHostName } from '@xylem/base';
import { MAX_ROOT_ADDRESSES, formatHostPort, parseAddress, quoteAddress } from '@xylem/net';
import { RegistryRequestError } from '@xylem/operations/errors';
import { AUTHORITY_PREFIX } from '@xylem/pki';
import type { AddressStatement } from '@xylem/pki/statements';
import type { RegistrySettings } from '../../config.ts';
import { Collection } from '../../store/collection.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import type { ChangeEntry } from '../../store/transaction.ts';
import { assertHostAvailable } from '../../access/policy/host-names.ts';
import {
  ADDRESSES_ID,
  MAX_RETIRED,
  NO_ADDRESSES,
  decodeAddresses,
  toStatement,
} from '../../store/records/public-address-record.ts';
import type { AddressRecord } from '../../store/records/public-address-record.ts';

interface AddressSettings extends Pick<RegistrySettings, 'id' | 'root' | 'drill'> {
  /** Returns the addresses of the original, if this is a restored copy and the original is still running. */
  readonly listWithheld?: () => readonly string[];
  /** Gets this registry's previous `root`, before the new one is recorded. If it rejects, both steps are repeated. */
  readonly beforeMove?: (previous: string) => Promise<void>;
}

const RETRY_MS = 10_000;

/**
 * Stores the deployment's public addresses, which are announced to agents and clients. A registry's previous `root`
 * stays listed as a fallback, in case the new address is wrong.
 */
export class PublicAddresses {
  readonly #records: Collection<AddressRecord>;
  readonly #store: RegistryStore;
  readonly #audit: AuditLog;
  readonly #settings: AddressSettings;
  #isClosed = false;

  constructor(store: RegistryStore, audit: AuditLog, settings: AddressSettings) {
    this.#records = new Collection(store, AUTHORITY_PREFIX, decodeAddresses);
    this.#store = store;
    this.#audit = audit;
    this.#settings = settings;
  }

  /** The list to announce. It comes from the mirror, which may lag. */
  get mirrored(): AddressStatement {
    const { revision, current, earlier } = toStatement(this.#records.peek(ADDRESSES_ID));
    const [{ drill }, withheld] = [this.#settings, this.#settings.listWithheld?.() ?? []];
    const isAnnounced = (address: string): boolean => drill !== true && !withheld.includes(address);
    return { revision, current: current.filter(isAnnounced), earlier: earlier.filter(isAnnounced) };
  }

  async read(): Promise<AddressStatement & { readonly retired: readonly string[] }> {
    const { record = NO_ADDRESSES } = await this.#records.read(ADDRESSES_ID);
    return { ...toStatement(record), retired: record.retired };
  }

  /** Records this registry's `root`. If the write fails, this still resolves and retries in the background. */
  async recordRoot(): Promise<void> {
    const { id, root } = this.#settings;
    if (root === undefined || this.#isClosed) return;
    // Audit a change of address, so that a restore can detect a move that happened after its backup.
    const entry = {
      kind: 'address.added',
      actor: `registry/${id}`,
      subject: root,
      details: { isEarlier: false },
    } as const;
    const describe = ({ roots }: AddressRecord): ChangeEntry | undefined => (id in roots ? entry : undefined);
    await this.#update(describe, async (record) => {
      const previous = record.roots[id];
      if (previous === root) return undefined;
      if (previous !== undefined) await this.#settings.beforeMove?.(previous);
      const announced = record.announced.filter((each) => each !== root);
      const earlier = [previous ?? [], record.earlier].flat();
      return { ...record, roots: { ...record.roots, [id]: root }, announced, earlier };
    }).catch(() => setTimeout(() => void this.recordRoot(), RETRY_MS).unref());
  }

  async add(text: string, isEarlier: boolean, actor: string): Promise<void> {
    const address = this.#readAddress(text);
    if (!isEarlier)
      await assertHostAvailable({ store: this.#store }, 'server', foldHostName(parseAddress(address)?.host ?? ''));
    await this.#update({ kind: 'address.added', actor, subject: address, details: { isEarlier } }, (record) => {
      if (toStatement(record)[isEarlier ? 'earlier' : 'current'].includes(address)) return undefined;
      const rest = without(record, address);
      if (isEarlier) return { ...rest, earlier: [address, ...rest.earlier] };
      if (toStatement(rest).current.length < MAX_ROOT_ADDRESSES)
        return { ...rest, announced: [...rest.announced, address] };
      const problem = `the deployment already has ${MAX_ROOT_ADDRESSES} current addresses`;
      throw new RegistryRequestError('invalid', problem, 'remove one: xylem addresses rm ADDRESS');
    });
  }

  /** Resolves with false if the address is not listed. */
  async remove(text: string, actor: string): Promise<boolean> {
    const address = this.#readAddress(text);
    return this.#update({ kind: 'address.removed', actor, subject: address }, (record) => {
      const { current, earlier } = toStatement(record);
      return [...current, ...earlier].includes(address) ? without(record, address) : undefined;
    });
  }

  close(): void {
    this.#isClosed = true;
  }

  #readAddress(text: string): string {
    const parsed = parseAddress(text);
    if (parsed === undefined || parsed.port === 0) {
      const remedy = 'write host:port, for example root.example.com:443';
      throw new RegistryRequestError('invalid', `invalid address ${quoteAddress(text)}`, remedy);
    }
    const address = formatHostPort(parsed);
    if (address !== this.#settings.root) return address;
    const remedy = "to change it, run xylem server --address, or edit root in the registry's configuration";
    throw new RegistryRequestError('invalid', `${address} is the address of this server`, remedy);
  }

  /** Resolves with whether `change` returned a record. */
  #update(
    event: ChangeEntry | ((before: AddressRecord) => ChangeEntry | undefined),
    change: (record: AddressRecord) => AddressRecord | undefined | Promise<AddressRecord | undefined>,
  ): Promise<boolean> {
    return this.#records.update(
      ADDRESSES_ID,
      async (record = NO_ADDRESSES) => {
        const changed = await change(record);
        if (changed === undefined) return { result: false };
        // Base the revision on the clock, so that it keeps increasing after a restore.
        const revision = Math.max(record.revision + 1, Date.now());
        const { current, earlier } = toStatement(changed);
        const retired = [...new Set([...Object.values(record.roots), ...record.earlier, ...record.retired])]
          .filter((address) => !current.includes(address) && !earlier.includes(address))
          .slice(0, MAX_RETIRED);
        const entry = typeof event === 'function' ? event(record) : event;
        return { result: true, entry, record: { ...changed, revision, earlier: [...earlier], retired } };
      },
      this.#audit,
    );
  }
}

function without({ roots, announced, earlier, ...rest }: AddressRecord, address: string): AddressRecord {
  const isOther = (each: string): boolean => each !== address;
  const otherRoots = Object.fromEntries(Object.entries(roots).filter(([, root]) => isOther(root)));
  return { ...rest, roots: otherRoots, announced: announced.filter(isOther), earlier: earlier.filter(isOther) };
}

import { randomUUID } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import type { AuditLog } from '@xylem/audit';
import { quote } from '@xylem/base';
import { RegistryRequestError } from '@xylem/operations/errors';
import { compareUnchanged } from '@xylem/pki';
import type { TransactionPlan, VersionedRecord } from '@xylem/pki';
import type * as z from 'zod';
import { runAudited } from '../../store/audited-change.ts';
import { Collection } from '../../store/collection.ts';
import { createPacer } from '../../store/pacer.ts';
import type { RecordDecoder, RegistryStore } from '../../store/registry-store.ts';
import { mergeTransactions, planDeletion, planWrite, retryOnConflict } from '../../store/transaction.ts';
import type { ChangeEntry } from '../../store/transaction.ts';
import type { Edit } from './edit.ts';
import { ScimError } from './error.ts';
import type { Attributes } from './filter.ts';
import { SCIM_ID, scimNameKey } from './records.ts';
import type { ResourceType } from './schemas.ts';

export interface Resource {
  readonly id: string;
  readonly createdAtMs: number;
  readonly changedAtMs: number;
  readonly attributes: Attributes;
}

/** Writes that are committed together with a resource, and their audit entries. */
export interface Effects {
  readonly plans: readonly TransactionPlan[];
  readonly entries: readonly ChangeEntry[];
}

/** The behaviour that differs between SCIM users and SCIM groups. */
export interface ResourceKind<Record extends Resource> {
  readonly type: ResourceType;
  readonly prefix: string;
  readonly decode: RecordDecoder<Record>;
  readonly attributes: z.ZodType<Record['attributes']>;
  readonly maxCount: number;
  /** Adds the type-specific fields to the record that replaces `before`. */
  complete(next: Pick<Record, keyof Resource>, before: Record | undefined): Promise<Record>;
  /** Whether two resources may have the same name. By default they may not. */
  mayShareName?(one: Record, other: Record): boolean;
  /**
   * Withdraws the access that a change removes, either directly or through the returned writes. `after` is undefined
   * for a deletion.
   */
  enforce(change: ResourceChange<Record>): Promise<Effects>;
  /** The parts of the change's audit event from which a restore rebuilds the resource. */
  describe(change: ResourceChange<Record>): Pick<ChangeEntry, 'details' | 'change'>;
}

export interface ResourceChange<Record> {
  readonly before: Record | undefined;
  readonly after: Record | undefined;
  readonly removed: Edit['removed'];
  readonly actor: string;
}

/** Stores the resources of one type. Methods reject with a ScimError, or like those of `UserStore`. */
export class ResourceStore<Record extends Resource> {
  readonly type: ResourceType;
  readonly #kind: ResourceKind<Record>;
  readonly #records: Collection<Record>;
  readonly #store: RegistryStore;
  readonly #audit: AuditLog;

  constructor(kind: ResourceKind<Record>, store: RegistryStore, audit: AuditLog) {
    this.type = kind.type;
    this.#kind = kind;
    this.#records = new Collection(store, kind.prefix, kind.decode);
    this.#store = store;
    this.#audit = audit;
  }

  /**
   * Returns the IDs of the matching resources, oldest first, so that an addition does not shift the pages of a list. It
   * decodes one resource at a time, because all groups together can have half a million members.
   */
  async listIds(matches: (record: Record) => boolean = () => true): Promise<readonly string[]> {
    const pace = createPacer();
    const found: Pick<Resource, 'id' | 'createdAtMs'>[] = [];
    for await (const { value } of this.#store.scan(this.#kind.prefix, '')) {
      const record = this.#kind.decode(value);
      if (record !== undefined && matches(record)) found.push({ id: record.id, createdAtMs: record.createdAtMs });
      await pace();
    }
    return found.sort((a, b) => a.createdAtMs - b.createdAtMs).map(({ id }) => id);
  }

  async find(id: string): Promise<Record | undefined> {
    return (await this.#records.find(id))?.record;
  }

  async listNamed(name: string): Promise<readonly Record[]> {
    const found = await this.#findNamed(name, await this.#readEntries(name));
    return found.sort((a, b) => a.createdAtMs - b.createdAtMs);
  }

  async get(id: string): Promise<Record> {
    return (await this.#require(id)).record;
  }

  async create({ attributes }: Edit, actor: string): Promise<Record> {
    const { prefix, maxCount } = this.#kind;
    if (this.#store.mirror.count(prefix) >= maxCount)
      throw new ScimError('invalidValue', `the limit of ${maxCount} ${this.type.endpoint} has been reached`);
    const id = randomUUID();
    return retryOnConflict(async () => {
      const read = await this.#records.read(id);
      return read.record ?? this.#write(id, read, { attributes, removed: [] }, actor);
    });
  }

  update(id: string, edit: (current: Attributes) => Edit, actor: string): Promise<Record> {
    return retryOnConflict(async () => {
      const read = await this.#require(id);
      return this.#write(id, read, edit(read.record.attributes), actor);
    });
  }

  async delete(id: string, actor: string): Promise<void> {
    await retryOnConflict(async () => {
      const read = await this.#require(id);
      const change = { before: read.record, after: undefined, removed: [], actor };
      const effects = await this.#kind.enforce(change);
      return (await this.#commit(id, read, change, effects, await this.#planUnnaming(read.record))) || undefined;
    });
  }

  async #require(id: string): Promise<VersionedRecord<Record> & { readonly record: Record }> {
    const read = SCIM_ID.test(id) ? await this.#records.find(id) : undefined;
    if (read !== undefined) return read;
    throw new RegistryRequestError('not-found', `${this.type.name} ${quote(id)} not found`);
  }

  /** Resolves with undefined on a write conflict. */
  async #write(id: string, read: VersionedRecord<Record>, edit: Edit, actor: string): Promise<Record | undefined> {
    const before = read.record;
    const attributes = this.#validate(edit.attributes);
    const nowMs = Date.now();
    const next = { id, createdAtMs: before?.createdAtMs ?? nowMs, changedAtMs: nowMs, attributes };
    const isSame = before !== undefined && isDeepStrictEqual(attributes, before.attributes);
    const after = isSame ? before : await this.#kind.complete(next, before);
    const change = { before, after, removed: edit.removed, actor };
    // Enforce before checking the name, so that removed members lose the group even if its new name is rejected.
    const effects = await this.#kind.enforce(change);
    const isRenamed = before !== undefined && this.#nameKey(before) !== this.#nameKey(after);
    const naming = [
      ...(await this.#planNaming(after, before === undefined || isRenamed)),
      ...(isRenamed ? [await this.#planUnnaming(before)] : []),
    ];
    return (await this.#commit(id, read, change, effects, ...naming)) ? after : undefined;
  }

  /** Plans the index entry by which `listNamed` finds a resource. Uniqueness is checked only for a new name. */
  async #planNaming(record: Record, isNewName: boolean): Promise<readonly TransactionPlan[]> {
    const entries = await this.#readEntries(this.#nameOf(record));
    const [first] = entries;
    if (entries.some((entry) => entry.record === record.id)) return [];
    const others = isNewName ? await this.#findNamed(this.#nameOf(record), entries) : [];
    if (others.some((other) => this.#kind.mayShareName?.(record, other) !== true))
      throw new ScimError('uniqueness', `another ${this.type.name} has this ${this.type.attributes[0].name}`);
    if (first.record === undefined || (isNewName && others.length === 0)) return [planWrite(first, record.id)];
    const further = await this.#store.read(`${first.key}/${record.id}`, String);
    // Rewriting the first entry makes concurrent requests for this name conflict.
    return [planWrite(first, first.record), planWrite(further, record.id)];
  }

  async #planUnnaming(record: Record): Promise<TransactionPlan> {
    const entries = await this.#readEntries(this.#nameOf(record));
    return planDeletion(...entries.filter((entry) => entry.record === record.id).map(({ key }) => key));
  }

  /** Reads the index entries of a name. The first entry is always returned, even if it has no record. */
  async #readEntries(name: string): Promise<readonly [VersionedRecord<string>, ...VersionedRecord<string>[]]> {
    const first = await this.#store.read(scimNameKey(this.type.name, name), String);
    return [first, ...(this.#kind.mayShareName === undefined ? [] : await this.#store.list(`${first.key}/`, String))];
  }

  /** Skips stale entries, whose group has been renamed or deleted. */
  async #findNamed(name: string, entries: readonly VersionedRecord<string>[]): Promise<Record[]> {
    const reads = await Promise.all(entries.flatMap(({ record }) => record ?? []).map((id) => this.#records.find(id)));
    const key = scimNameKey(this.type.name, name);
    return reads.flatMap((read) => (read !== undefined && this.#nameKey(read.record) === key ? [read.record] : []));
  }

  async #commit(
    id: string,
    read: VersionedRecord<Record>,
    change: ResourceChange<Record>,
    { plans, entries }: Effects,
    ...naming: readonly TransactionPlan[]
  ): Promise<boolean> {
    const { before, after, actor } = change;
    const isSame = before === after;
    if (isSame && entries.length === 0) return true;
    const own = isSame ? { compares: [compareUnchanged(read)], steps: [] } : planWrite(read, after);
    const plan = mergeTransactions(own, ...naming, ...plans);
    const action = before === undefined ? 'created' : after === undefined ? 'deleted' : 'changed';
    const described = this.#kind.describe(change);
    const entry: ChangeEntry = {
      kind: this.type.name === 'User' ? 'scim.user' : 'scim.group',
      actor,
      subject: this.#nameOf(after ?? before),
      details: { id, action, ...described.details },
      change: described.change,
    };
    const commit = ([first, ...rest]: readonly ChangeEntry[]): Promise<boolean> =>
      first === undefined ? this.#store.commit(plan) : runAudited(this.#audit, first, () => commit(rest));
    return commit(isSame ? entries : [entry, ...entries]);
  }

  #validate(attributes: Attributes): Record['attributes'] {
    // The JSON round trip drops undefined values, so that the result can be compared with stored attributes.
    const parsed = this.#kind.attributes.safeParse(JSON.parse(JSON.stringify(attributes)));
    if (parsed.success) return parsed.data;
    const problems = parsed.error.issues.slice(0, 3).map(({ path, message }) => `${path.join('.')}: ${message}`);
    throw new ScimError('invalidValue', problems.join('; '));
  }

  #nameOf(record: Record | undefined): string {
    return String(record?.attributes[this.type.attributes[0].name]);
  }

  #nameKey(record: Record): string {
    return scimNameKey(this.type.name, this.#nameOf(record));
  }
}

/** Stages one change by calling the code behind the corresponding administrative command. */
import { isDeepStrictEqual } from 'node:util';
import { RegistryRequestError } from '@xylem/operations/errors';
import { revocationKey, userKey } from '@xylem/pki';
import { NO_LABELS, emptySiteLabels, parseLabels } from '@xylem/policy/labels';
import type { Labels } from '@xylem/policy/labels';
import { formatTarget } from '@xylem/base';
import { findSharedAppHost } from '@xylem/policy';
import { decodeLabelRecord, labelsKey } from '../store/records/label-record.ts';
import { LabelStore } from '../machines/labels/label-store.ts';
import { removeOpenIdClients } from '../access/policy/app-clients.ts';
import { PolicyStore } from '../access/policy/policies.ts';
import type { ServerNameSettings } from '../access/policy/server-names.ts';
import { checkPublishLocation, parsePublishedTarget } from '../access/publications/publications.ts';
import { SCIM_BLOCK, SCIM_LASTING_BLOCK } from '../accounts/scim/records.ts';
import { Collection } from '../store/collection.ts';
import {
  NO_SECRET,
  OPENID_CLIENTS_PREFIX,
  decodeOpenIdClient,
  fingerprintSecret,
  needsNoSecret,
} from '../store/records/openid-records.ts';
import { planDeletion } from '../store/transaction.ts';
import { outlastsFiles } from '../accounts/users/disabling.ts';
import type { PasswordHasher } from '../accounts/users/passwords.ts';
import { withSources } from '../accounts/users/publication-sources.ts';
import { MAX_PUBLISHED, extractSshKey } from '../store/records/user-record.ts';
import { userStateKey } from '../store/records/user-state-record.ts';
import { MAX_SSH_KEYS, UserStore } from '../accounts/users/users.ts';
import { ServiceAccountStore } from '../accounts/workloads/service-accounts.ts';
import { WORKLOAD_RULES_PREFIX } from '../store/records/workload-records.ts';
import { WorkloadRuleStore } from '../accounts/workloads/workload-rules.ts';
import { findInstance } from './deployed.ts';
import type { Change } from './plan.ts';
import { isUserResource } from './resource.ts';
import type { LabelsResource, OpenIdClientResource, PublicationResource, Resource, UserResource } from './resource.ts';
import { getResourceId, ownerKey } from '../store/records/apply-records.ts';
import type { OwnerRecord } from '../store/records/apply-records.ts';
import type { StagedStore } from './staged-store.ts';
import { assertSupportsKeys, assertSupportsPassthrough } from '../accounts/users/publication-keys.ts';

export interface StageSettings extends ServerNameSettings {
  readonly passwords: PasswordHasher;
  /** The public host:port of the root cluster, or an empty string if it is not configured. */
  readonly root: string;
  readonly userTtlMs: number;
  readonly hasExternalCa: boolean;
}

export interface Run {
  readonly owner: string;
  readonly actor: string;
}

/**
 * Rejects with a RegistryRequestError if the change is invalid, or if its resource was removed or recreated after
 * planning.
 */
export async function stageChange(
  stage: StagedStore,
  change: Change,
  run: Run,
  settings: StageSettings,
): Promise<void> {
  const { action, kind, name, before, after, written } = change;
  const key = ownerKey(getResourceId(change));
  // Skip the instance check for an updated publication, because this run may already have removed its previous user.
  const isMoved = kind === 'Publication' && action === 'update';
  if (before !== undefined && !isMoved && (await readInstance(stage, before)) !== change.instance) {
    // The resource is already gone or was recreated under the same name, so delete only its owner record.
    if (action === 'remove') {
      await stage.commit(planDeletion(key));
      return;
    }
    throw new RegistryRequestError('conflict', 'another command removed it');
  }
  if (
    settings.hasExternalCa &&
    action === 'create' &&
    ['ServiceAccount', 'WorkloadRule', 'OpenIdClient'].includes(kind)
  )
    throw new RegistryRequestError(
      'invalid',
      'this kind of resource needs the built-in CA, but this deployment uses an external CA (tls.*)',
    );
  const writer = new ResourceWriter(stage, run.actor, settings);
  if (isUserResource(before) && before.disabled === true && isUserResource(after) && after.disabled === false)
    await writer.checkMayEnable(name, written.disabled);
  if (action === 'remove' && before !== undefined) await writer.remove(before);
  else if (action !== 'adopt' && after !== undefined) await writer.write(after, before);
  else if (written.disabled === true && action === 'adopt') await writer.takeOverBlock(name);
  if (change.isInactive === true) await writer.handOverBlock(name, written.disabled === true);
  const instance = action === 'adopt' ? change.instance : after && (await readInstance(stage, after));
  if (instance === undefined) {
    await stage.commit(planDeletion(key));
    return;
  }
  const record: OwnerRecord = { kind, name, owner: run.owner, instance, written };
  await stage.commit({ compares: [], steps: [{ type: 'put', key, value: JSON.stringify(record), lease: 0n }] });
}

async function readInstance(stage: StagedStore, resource: Resource): Promise<string | undefined> {
  const { kind, name } = resource;
  const user = resource.kind === 'Publication' ? resource.user : name;
  const keys =
    kind === 'Labels' || kind === 'WorkloadRule' || kind === 'OpenIdClient'
      ? [labelsKey(name), `${WORKLOAD_RULES_PREFIX}${name}`, `${OPENID_CLIENTS_PREFIX}${name}`]
      : [userKey(user), userStateKey(user), revocationKey(`user/${user}`)];
  const reads = await Promise.all(keys.map((key) => stage.readText(key)));
  return findInstance(new Map(reads.map(({ key, record }) => [key, record])), resource);
}

/**
 * Checks only the number of SSH keys. Parsing has already validated them, and planning has checked them for duplicates.
 */
class PlannedUserStore extends UserStore {
  override async checkedSshKeys(_name: string, lines: readonly string[]): Promise<string[]> {
    if (lines.length <= MAX_SSH_KEYS) return [...lines];
    throw new RegistryRequestError(
      'invalid',
      `a user can have at most ${MAX_SSH_KEYS} SSH keys, including self-added keys`,
    );
  }
}

class ResourceWriter {
  readonly #store: StagedStore;
  readonly #actor: string;
  readonly #settings: StageSettings;
  readonly #users: UserStore;
  readonly #policies: PolicyStore;
  readonly #rules: WorkloadRuleStore;

  constructor(store: StagedStore, actor: string, settings: StageSettings) {
    this.#store = store;
    this.#actor = actor;
    this.#settings = settings;
    const deps = { ...settings, store, audit: store.audit, now: Date.now };
    const releaseServiceAccount = (name: string): Promise<void> => this.#rules.removeForAccount(name, actor);
    this.#users = new PlannedUserStore({ ...deps, releaseServiceAccount, isPartOfPlan: true });
    this.#policies = new PolicyStore({ ...deps, unpublish: this.#users.unpublish.bind(this.#users) });
    this.#rules = new WorkloadRuleStore({ ...deps, users: this.#users });
  }

  async write(after: Resource, before: Resource | undefined): Promise<void> {
    switch (after.kind) {
      case 'Policy':
        return this.#setPolicy(after.text);
      case 'User':
      case 'ServiceAccount':
        return isUserResource(before) ? this.#updateUser(after, before) : this.#createUser(after);
      case 'WorkloadRule': {
        const { kind: _, ...rule } = after;
        await this.#rules.put(rule, before !== undefined, this.#actor);
        return;
      }
      case 'Labels':
        return this.#setLabels(after);
      case 'OpenIdClient':
        return this.#putClient(after, before === undefined);
      case 'Publication':
        if (before?.kind === 'Publication' && before.user !== after.user)
          await this.#users.unpublish(before.user, this.#actor, before.name);
        return this.#publish(after);
    }
  }

  async remove(resource: Resource): Promise<void> {
    if (isUserResource(resource)) await this.#users.remove(resource.name, this.#actor);
    // The files decide on the account's publications, which would otherwise be lost when a rule is renamed.
    else if (resource.kind === 'WorkloadRule') await this.#rules.remove(resource.name, this.#actor, true);
    else if (resource.kind === 'Labels') await this.#setLabels({ ...resource, labels: [], nodes: [] });
    else if (resource.kind === 'Publication') await this.#users.unpublish(resource.user, this.#actor, resource.name);
    else if (resource.kind === 'OpenIdClient')
      await removeOpenIdClients(
        { store: this.#store, audit: this.#store.audit },
        (host) => host === resource.name,
        this.#actor,
      );
  }

  /** Rejects if somebody else has disabled the user since the run was planned. */
  async checkMayEnable(name: string, written: boolean | undefined): Promise<void> {
    if (outlastsFiles((await this.#users.read(name)).record, written))
      throw new RegistryRequestError('conflict', 'SCIM or another command disabled it');
  }

  /**
   * If SCIM disabled a user whom the files also disable, makes sure that a SCIM reactivation does not enable the user.
   */
  async takeOverBlock(name: string): Promise<void> {
    if ((await this.#users.find(name)).record?.changedBy !== SCIM_BLOCK) return;
    const kept = { groups: undefined, sshKeys: undefined, password: undefined };
    await this.#users.put({ name, ...kept, disabled: true, replace: true }, this.#actor);
  }

  /**
   * Marks a newly created user as disabled by SCIM. SCIM may not re-enable the user if the files disable them too, or
   * if they have an SSH key, which works without the identity provider.
   */
  async handOverBlock(name: string, isDisabledByFiles: boolean): Promise<void> {
    await this.#users.change(name, ({ record }) => {
      if (record === undefined) throw new RegistryRequestError('conflict', 'another command removed it');
      const changedBy = isDisabledByFiles || record.sshKeys.length > 0 ? SCIM_LASTING_BLOCK : SCIM_BLOCK;
      return { record: { ...record, changedBy }, steps: [], entry: undefined };
    });
  }

  async #setPolicy(text: string): Promise<void> {
    const outcome = await this.#policies.set(text, (await this.#policies.get()).version, this.#actor);
    if (outcome.kind === 'invalid') throw new RegistryRequestError('invalid', outcome.problems.join('; '));
  }

  /** Keeps the secret. A client that needs one and has none gets an empty hash, which matches no secret. */
  async #putClient({ name: host, redirectUris: uris, noSecret }: OpenIdClientResource, isNew: boolean): Promise<void> {
    const redirectUris = [...uris];
    await new Collection(this.#store, OPENID_CLIENTS_PREFIX, decodeOpenIdClient).update(
      host,
      (known) => {
        if (isNew && known !== undefined) throw new RegistryRequestError('conflict', 'another command created it');
        const record = { host, secretHash: '', createdAtMs: Date.now(), ...known, redirectUris };
        const changesKind = noSecret !== needsNoSecret(known);
        if (changesKind) record.secretHash = noSecret ? NO_SECRET : '';
        const entry = {
          kind: 'openid-client.put',
          actor: this.#actor,
          subject: host,
          details: { isNew, hasNewSecret: false, ...(changesKind && { fingerprint: fingerprintSecret(record) }) },
          change: { redirectUris },
        } as const;
        return { result: undefined, record, entry };
      },
      this.#store.audit,
    );
  }

  async #createUser(user: UserResource): Promise<void> {
    const { name, groups, email, sshKeys, disabled } = user;
    if (user.kind === 'ServiceAccount') {
      const deps = { ...this.#settings, store: this.#store, audit: this.#store.audit, users: this.#users };
      await new ServiceAccountStore(deps).add(name, groups, this.#actor);
      return this.#updateUser(user, { ...user, email: undefined, logins: [], sshKeys: [], disabled: false });
    }
    const logins = user.logins.length === 0 ? undefined : user.logins;
    await this.#users.put(
      { name, groups, logins, email, sshKeys, disabled, password: undefined, replace: false, isFromFiles: true },
      this.#actor,
    );
  }

  /** Writes only the fields that differ, so that a concurrent change of another field is kept. */
  async #updateUser(after: UserResource, before: UserResource): Promise<void> {
    const { name } = after;
    const changed = <Key extends keyof UserResource>(key: Key): UserResource[Key] | undefined =>
      isDeepStrictEqual(after[key], before[key]) ? undefined : after[key];
    const email = after.email === before.email ? undefined : (after.email ?? '');
    const fields = { email, groups: changed('groups'), logins: changed('logins'), disabled: changed('disabled') };
    const declared = changed('sshKeys');
    if (declared === undefined && Object.values(fields).every((value) => value === undefined)) return;
    const sshKeys = declared && [...declared, ...(await this.#keepOwnKeys(name, declared))];
    await this.#users.put(
      { name, ...fields, sshKeys, password: undefined, replace: true, isFromFiles: true },
      this.#actor,
    );
  }

  /** Returns the SSH keys that the user added. A key that the files also declare is no longer marked as self-added. */
  async #keepOwnKeys(name: string, declared: readonly string[]): Promise<readonly string[]> {
    const { sshKeys = [], selfAddedKeys: all = [] } = (await this.#users.find(name)).record ?? {};
    const selfAddedKeys = all.filter((key) => !declared.some((line) => extractSshKey(line) === key));
    if (selfAddedKeys.length < all.length) {
      await this.#users.change(name, ({ record }) => {
        if (record === undefined) throw new RegistryRequestError('conflict', 'another command removed it');
        return { record: { ...record, selfAddedKeys }, steps: [], entry: undefined };
      });
    }
    return sshKeys.filter((line) => selfAddedKeys.includes(extractSshKey(line)));
  }

  /**
   * A node and its site cannot share a label key, so remove node labels first, then update the site, then add node
   * labels.
   */
  async #setLabels({ name, labels, nodes }: LabelsResource): Promise<void> {
    const store = new LabelStore(this.#store, this.#store.audit, { isPartOfPlan: true });
    const { record: site = emptySiteLabels(name) } = await this.#store.read(labelsKey(name), decodeLabelRecord);
    const wanted = new Map(nodes.map((each) => [each.node, parseLabels(each.labels)]));
    const listRemoved = (from: Labels, to: Labels = NO_LABELS): string[] =>
      Object.keys(from).filter((key) => !Object.hasOwn(to, key));
    const own = parseLabels(labels);
    const changes = [
      ...[...site.nodes].map(([node, has]) => ({ node, set: NO_LABELS, remove: listRemoved(has, wanted.get(node)) })),
      { node: '', set: own, remove: listRemoved(site.labels, own) },
      ...[...wanted].map(([node, set]) => ({ node, set, remove: [] })),
    ];
    for (const change of changes) await store.update(name, change, this.#actor);
  }

  async #publish({ name: at, user, to, keys, passthrough, sources, untilMs }: PublicationResource): Promise<void> {
    const { leaf, node, port } = parsePublishedTarget(to);
    checkPublishLocation(findSharedAppHost(at) ?? at, port);
    if (keys !== undefined) assertSupportsKeys(at);
    if (passthrough === true) assertSupportsPassthrough(at, keys !== undefined);
    // The publication's start time must not precede the user's last revocation, or the revocation would cancel the
    // publication.
    const sinceMs = Math.max(Date.now(), (await this.#users.read(user)).state?.revokedBeforeMs ?? 0);
    await this.#users.changePublished(user, this.#actor, at, (own) => {
      const others = own.filter((each) => each.at !== at);
      const earlier = own.find((each) => each.at === at);
      if (earlier?.keys !== undefined && formatTarget(earlier) === to) {
        const kept = earlier.keys.filter(({ name }) => keys?.includes(name) ?? true);
        return [...others, withSources({ ...earlier, keys: kept, untilMs }, sources)];
      }
      const restriction = (keys ?? earlier?.keys) ? { keys: [] } : passthrough === true && { passthrough };
      const added = {
        at,
        leaf,
        node,
        port,
        sinceMs,
        untilMs,
        ...restriction,
        ...(sources && { sources: [...sources] }),
      };
      if (others.length < MAX_PUBLISHED) return [...others, added];
      throw new RegistryRequestError('invalid', `a user can have at most ${MAX_PUBLISHED} publications`, 'remove one');
    });
  }
}

/** Compares the files with the deployment, and lists the changes in the order in which they are written. */
import { isDeepStrictEqual } from 'node:util';
import { listFirst } from '@xylem/base';
import { PUBLIC_KEY_NAME } from '@xylem/api';
import { RegistryRequestError } from '@xylem/operations/errors';
import { findSharedAppHost, formatExpiry, displacesPublication } from '@xylem/policy';
import { DEFAULT_MAX_REMOVALS, measurePolicyShrinkage } from '@xylem/policy/review';
import { isDisabledByScim } from '../accounts/scim/records.ts';
import { outlastsFiles } from '../accounts/users/disabling.ts';
import { mapPaced } from '../store/pacer.ts';
import { extractSshKey } from '../store/records/user-record.ts';
import { trimKeySet } from '../accounts/workloads/workload-rules.ts';
import type { RuleDefaults } from '../accounts/workloads/workload-rules.ts';
import { createAppTest } from './deployed.ts';
import type { DeployedResource, Deployment } from './deployed.ts';
import { normalizeText } from './read-files.ts';
import type { Declaration } from './read-files.ts';
import { NO_SOURCE, formatResource, isUserResource } from './resource.ts';
import { markLimited } from '../accounts/users/keyed-hosts.ts';
import { withSources } from '../accounts/users/publication-sources.ts';
import type { OpenIdClientResource, Problem, Resource, Source, PublicationResource } from './resource.ts';
import { explainError } from './schema.ts';
import type { OwnerRecord } from '../store/records/apply-records.ts';
import { getResourceId } from '../store/records/apply-records.ts';
import { parseRedirectUris } from '../access/openid/redirect-uris.ts';
import { formatAppUrl, readApps } from '../access/policy/host-names.ts';

export interface PlanOptions {
  readonly owner: string;
  readonly prune: boolean;
  readonly release: boolean;
  readonly takeOver: boolean;
  /** Whether the files claim to contain every account. */
  readonly isComplete?: boolean;
  /** The deployment's public address as host:port, if it is known. */
  readonly root?: string;
}

/** One step of a run. It is stored in the journal as JSON. */
export interface Change extends Pick<OwnerRecord, 'kind' | 'name' | 'instance' | 'written'> {
  /**
   * `adopt`, `release` and `forget` change only the owner record. `forget` deletes the owner record of a resource that
   * no longer exists.
   */
  readonly action: 'create' | 'update' | 'remove' | 'adopt' | 'release' | 'forget';
  readonly before?: Resource | undefined;
  /** The desired resource, with its defaults filled in. */
  readonly after?: Resource | undefined;
  /** With `create`, whether SCIM has deactivated or deleted the user. */
  readonly isInactive?: boolean;
  /** With `remove`, whether this is a client that goes with its app and is not the owner's. No safeguard counts it. */
  readonly isImplied?: boolean;
  readonly source: Source;
}

export interface Plan {
  readonly changes: readonly Change[];
  /** The resources after the changes, by ID. */
  readonly outcome: ReadonlyMap<string, Resource>;
  readonly problems: readonly Problem[];
  readonly warnings: readonly string[];
}

const MAX_NAMED = 5;

export async function planChanges(
  declarations: ReadonlyMap<string, Declaration>,
  deployment: Deployment,
  options: PlanOptions,
  defaults: RuleDefaults,
): Promise<Plan> {
  const planner = new Planner(deployment, options, defaults);
  const all = [...declarations.values()];
  const independent = all.filter(({ resource }) => !['Publication', 'OpenIdClient'].includes(resource.kind));
  await mapPaced(independent, (each) => planner.declare(each));
  planner.handleUndeclared(declarations);
  if (options.isComplete === true) planner.checkUnowned(declarations);
  for (const each of all) if (each.resource.kind === 'Publication') planner.declare(each);
  planner.displacePublications(declarations);
  planner.planClients(all);
  planner.checkReferences(declarations);
  const { changes, outcome, problems, warnings } = planner;
  return { changes: changes.sort((a, b) => rank(a) - rank(b)), outcome, problems, warnings };
}

/**
 * Returns an explanation if a plan exceeds the removal limit. A site that loses all its labels counts as a removal. So
 * does each publication of a removed user, even if these files do not manage it. Publications of disabled users do not
 * count, so that the limit never prevents disabling a user.
 *
 * A file may also be cut short within the policy or within a site's labels. Their entries are counted separately, and a
 * limit below the default does not apply to them, so that `maxRemovals: 0` allows ordinary edits.
 */
export function findExcessRemovals({ changes, outcome }: Plan, maxRemovals: number | undefined): string | undefined {
  const limit = maxRemovals ?? DEFAULT_MAX_REMOVALS;
  const explain = (what: string, count: number): string =>
    `maxRemovals is ${limit}${maxRemovals === undefined ? ' by default' : ''}, but this run would remove ${what}; check that no file is missing or truncated; if this is intended, write "maxRemovals: ${count}" in a document with "kind: Deployment" for this run`;
  const removed = [
    ...changes.filter((each) => isCountedRemoval(each) || (each.action === 'update' && isEmptyLabels(each.after))),
    ...[...outcome.values()].filter(
      (each) => each.kind === 'Publication' && !outcome.has(getResourceId({ kind: 'User', name: each.user })),
    ),
  ].map(formatResource);
  const shortened = changes.filter((each) => measureShrinkage(each) > 0);
  const entries = shortened.reduce((sum, each) => sum + measureShrinkage(each), 0);
  const needed = Math.max(removed.length, entries > DEFAULT_MAX_REMOVALS ? entries : 0);
  if (needed <= limit) return undefined;
  if (removed.length > limit) return explain(`${removed.length}: ${listFirst(removed, MAX_NAMED)}`, needed);
  const names = listFirst(shortened.map(formatResource), MAX_NAMED);
  return explain(`${entries} rules, apps or labelled nodes from ${names}`, needed);
}

function measureShrinkage({ action, before, after }: Change): number {
  if (action !== 'update') return 0;
  if (before?.kind === 'Policy' && after?.kind === 'Policy') return measurePolicyShrinkage(before.text, after.text);
  return before?.kind === 'Labels' && after?.kind === 'Labels' ? before.nodes.length - after.nodes.length : 0;
}

export function isCountedRemoval({ action, isImplied }: Change): boolean {
  return action === 'remove' && isImplied !== true;
}

/** Returns a resource as its owner wrote it. Without an owner, a field that has its default value is left out. */
export function withoutDefaults({ resource, ownership }: DeployedResource, defaults: RuleDefaults): Resource {
  const { disabled, audience, ttlSeconds } = ownership?.written ?? {};
  if (isUserResource(resource))
    return { ...resource, disabled: resource.disabled || (disabled ? undefined : disabled) };
  if (resource.kind !== 'WorkloadRule') return resource;
  return {
    ...resource,
    audience: audience === undefined && resource.audience === defaults.audience ? '' : resource.audience,
    ttlSeconds: ttlSeconds === undefined && resource.ttlSeconds === defaults.ttlSeconds ? 0 : resource.ttlSeconds,
  };
}

class Planner {
  readonly changes: Change[] = [];
  readonly problems: Problem[] = [];
  readonly warnings: string[] = [];
  readonly outcome: Map<string, Resource>;
  readonly #deployment: Deployment;
  readonly #options: PlanOptions;
  readonly #defaults: RuleDefaults;

  constructor(deployment: Deployment, options: PlanOptions, defaults: RuleDefaults) {
    this.#deployment = deployment;
    this.#options = options;
    this.#defaults = defaults;
    this.outcome = new Map([...deployment.resources].map(([id, { resource }]) => [id, resource]));
  }

  declare({ resource, source }: Declaration): void {
    const { kind, name } = resource;
    const id = getResourceId(resource);
    const deployed = this.#deployment.resources.get(id);
    const { resource: before, ownership, instance = '' } = deployed ?? {};
    const { owner, takeOver } = this.#options;
    if (ownership !== undefined && ownership.owner !== owner && !takeOver) {
      const remedy = `apply it with --owner ${ownership.owner}, or add --take-over`;
      return this.#report(source, `${formatResource(resource)} belongs to the owner ${ownership.owner}; ${remedy}`);
    }
    if (before !== undefined && before.kind !== kind)
      return this.#report(source, `${name} is a ${before.kind} and cannot become a ${kind}; remove it first`);
    if (resource.kind === 'Publication' && !this.#mayPublish(resource.user, name, source)) return;
    if (resource.kind === 'Publication' && !this.#checkSources(resource, before, source)) return;
    if (resource.kind === 'Publication' && !this.#checkEnd(resource, before, source)) return;
    const isInactive = resource.kind === 'User' && before === undefined && this.#deployment.inactiveNames.has(name);
    if (isInactive) this.warnings.push(`${name} is created disabled, because SCIM has deactivated or deleted them`);
    const after =
      resource.kind === 'Publication'
        ? this.#keepExistingKeys(keepPassthrough(keepLimits(resource, before), before), before)
        : keepEmail(this.#fillDefaults(isInactive ? { ...resource, disabled: true } : resource, deployed), before);
    // Do not create a shared app's publication. It exists only to hold keys, which files cannot create.
    if (kind === 'Publication' && before === undefined && findSharedAppHost(name) !== undefined) return;
    const written = listWritten(resource);
    const change = { kind, name, instance, written, before, after, source };
    const isUnchanged = before !== undefined && isSame(before, after);
    if (!isUnchanged) this.outcome.set(id, after);
    if (before === undefined) {
      if (!isEmptyLabels(after)) this.changes.push({ ...change, action: 'create', ...(isInactive && { isInactive }) });
    } else if (!isUnchanged) this.changes.push({ ...change, action: 'update' });
    else if (ownership?.owner !== owner || !isDeepStrictEqual(ownership.written, written))
      this.changes.push({ ...change, action: 'adopt', before: undefined });
  }

  /** Prunes, releases or keeps the owner's resources that are no longer in the files. */
  handleUndeclared(declarations: ReadonlyMap<string, Declaration>): void {
    const { owner, prune, release } = this.#options;
    const kept: string[] = [];
    for (const [id, { resource, ownership }] of this.#deployment.resources) {
      if (ownership?.owner !== owner || declarations.has(id)) continue;
      const change = { ...ownership, source: NO_SOURCE };
      if (prune && resource.kind === 'Policy')
        this.warnings.push('the files contain no policy, so every current rule still applies');
      if (prune && resource.kind !== 'Policy') {
        this.changes.push({ ...change, action: 'remove', before: resource });
        this.outcome.delete(id);
      } else if (prune || release) this.changes.push({ ...change, action: 'release' });
      else kept.push(formatResource(resource));
    }
    for (const orphan of this.#deployment.orphans) {
      if (orphan.owner === owner && !declarations.has(getResourceId(orphan)))
        this.changes.push({ ...orphan, action: 'forget', source: NO_SOURCE });
    }
    if (kept.length === 0) return;
    this.warnings.push(
      `no longer in the files, but kept: ${listFirst(kept, MAX_NAMED)}; add --prune to remove them, or --release to stop managing them`,
    );
  }

  /**
   * Reports enabled users and workload rules that are missing from `complete` files, but have no owner and so are not
   * pruned. On the first run for `options.owner` this is an error, because the resources may have been deleted from an
   * export on purpose. On later runs it is a warning, because an error would also block the removal of departed users.
   */
  checkUnowned(declarations: ReadonlyMap<string, Declaration>): void {
    const deployed = [...this.#deployment.resources];
    const missing = deployed
      .filter(([id, { ownership, isImplicit }]) => ownership === undefined && !isImplicit && !declarations.has(id))
      .map(([, { resource }]) => resource)
      .filter((resource) => (isUserResource(resource) ? resource.disabled !== true : resource.kind === 'WorkloadRule'));
    if (missing.length === 0) return;
    const problem = `not in the files, but kept because xylem apply does not manage them: ${listFirst(missing.map(formatResource), MAX_NAMED)}`;
    const remedy = 'add them to the files, or remove them with a command such as xylem users rm';
    if (deployed.some(([, { ownership }]) => ownership?.owner === this.#options.owner))
      this.warnings.push(`${problem}; ${remedy}`);
    else this.#report(NO_SOURCE, `${problem}; ${remedy}; to keep them outside the files, add --release once`);
  }

  /** Plans the removal of the publications that a new policy ends, so that the diff and `maxRemovals` cover them. */
  displacePublications(declarations: ReadonlyMap<string, Declaration>): void {
    const { before, after } = this.changes.find(({ kind, action }) => kind === 'Policy' && action !== 'adopt') ?? {};
    if (after?.kind !== 'Policy') return;
    const change = [readApps(before?.kind === 'Policy' ? before.text : ''), readApps(after.text)] as const;
    for (const [id, { resource, instance }] of this.#deployment.resources) {
      const { kind, name } = resource;
      if (kind !== 'Publication' || !displacesPublication(change, name) || !this.outcome.delete(id)) continue;
      const source = declarations.get(id)?.source;
      if (source === undefined)
        this.changes.push({ action: 'remove', kind, name, instance, written: {}, before: resource, source: NO_SOURCE });
      else
        this.#report(
          source,
          `Publication ${name}: adding or removing the app of that name ends it; delete it from the files`,
        );
    }
  }

  /**
   * Plans the declared OpenID clients, and the removal of those whose app the new policy removes. A client without its
   * app is only a warning, so that it never blocks the removal of the app.
   */
  planClients(all: readonly Declaration[]): void {
    const existing = [...this.#deployment.resources].filter(([, { resource }]) => resource.kind === 'OpenIdClient');
    if (existing.length === 0 && all.every(({ resource }) => resource.kind !== 'OpenIdClient')) return;
    const hasApp = createAppTest(this.outcome.get('Policy/policy'));
    for (const { resource, source } of all) {
      if (resource.kind !== 'OpenIdClient') continue;
      if (hasApp(resource.name)) this.#declareClient(resource, source);
      else
        this.warnings.push(
          `${formatResource(resource)} has no app in the policy; add the app, or delete the client from the files`,
        );
    }
    for (const [id, { resource: before, instance, ownership }] of existing) {
      const { kind, name } = before;
      if (hasApp(name) || !this.outcome.delete(id)) continue;
      const isImplied = ownership?.owner !== this.#options.owner;
      this.changes.push({ action: 'remove', kind, name, instance, written: {}, before, isImplied, source: NO_SOURCE });
      this.warnings.push(`removing the app ${name} also removes its OpenID client and the client's secret`);
    }
  }

  #declareClient(client: OpenIdClientResource, source: Source): void {
    const { root = '' } = this.#options;
    try {
      if (root === '')
        throw new RegistryRequestError('invalid', 'the issuer is unknown', "set root in the registry's configuration");
      const redirectUris = parseRedirectUris(client.redirectUris, formatAppUrl(client.name, root));
      this.declare({ resource: { ...client, redirectUris }, source });
    } catch (error) {
      if (!(error instanceof RegistryRequestError)) throw error;
      this.#report(source, `${formatResource(client)}: ${explainError(error)}`);
    }
  }

  /** Checks cross-resource constraints against the final state, so that one run can move an SSH key to another user. */
  checkReferences(declarations: ReadonlyMap<string, Declaration>): void {
    const holders = new Map<string, string>();
    for (const { name, sshKeys, selfAddedKeys = [] } of this.#deployment.users.values()) {
      const id = getResourceId({ kind: 'User', name });
      const lasting = declarations.has(id) ? selfAddedKeys : sshKeys.map(extractSshKey);
      if (this.outcome.has(id)) for (const key of lasting) holders.set(key, name);
    }
    for (const { resource, source } of declarations.values()) {
      for (const key of isUserResource(resource) ? resource.sshKeys.map(extractSshKey) : []) {
        const holder = holders.getOrInsert(key, resource.name);
        if (holder !== resource.name)
          this.#report(
            source,
            `${formatResource(resource)}: an SSH key also belongs to ${holder}; use one key per user`,
          );
      }
    }
    for (const [id, rule] of this.outcome) {
      if (rule.kind !== 'WorkloadRule') continue;
      const account = getResourceId({ kind: 'User', name: rule.account });
      if (!this.#deployment.resources.has(account) || this.outcome.has(account)) continue;
      const problem = `cannot prune ${rule.account}, because ${formatResource(rule)} grants it; remove the rule too`;
      this.#report(declarations.get(id)?.source ?? NO_SOURCE, problem);
    }
  }

  /**
   * A disabled user cannot have publications. Declaring one is only a warning, so that disabling a user never blocks
   * the next run.
   */
  #mayPublish(name: string, at: string, source: Source): boolean {
    const user = this.outcome.get(getResourceId({ kind: 'User', name }));
    if (!isUserResource(user)) this.#report(source, `Publication ${at}: user ${name} does not exist; declare the user`);
    else if (user.disabled === true) this.warnings.push(`${at} is not published, because ${name} is disabled`);
    return isUserResource(user) && user.disabled !== true;
  }

  /** Files without `sources` may predate a limit, so they neither remove it nor recreate its publication. */
  #checkSources({ name, sources }: PublicationResource, before: Resource | undefined, source: Source): boolean {
    if (sources !== undefined) {
      if (findSharedAppHost(name) === undefined) return true;
      this.#report(source, `Publication ${name}: only the keys of an app have sources; remove sources`);
      return false;
    }
    const current = before?.kind === 'Publication' ? before.sources : undefined;
    if (current !== undefined)
      this.warnings.push(
        `${name} stays limited; add sources: [${current.join(', ')}], or sources: any to admit everyone`,
      );
    if (before !== undefined || !this.#deployment.keyedHosts.has(markLimited(name))) return true;
    this.warnings.push(
      `${name} is not published, because it was limited to some networks and these files list none; add sources: [CIDR], or sources: any to admit everyone`,
    );
    return false;
  }

  /** An expired publication is only a warning, so that its end never blocks the next run. */
  #checkEnd({ name, untilMs }: PublicationResource, before: Resource | undefined, source: Source): boolean {
    const current = before?.kind === 'Publication' ? before.untilMs : undefined;
    if (untilMs === undefined && current !== undefined)
      this.warnings.push(`${name} still ends at ${formatExpiry(current)}; add until with that time, or until: never`);
    if (untilMs === undefined) return true;
    if (findSharedAppHost(name) !== undefined) {
      this.#report(source, `Publication ${name}: only the keys of an app expire; remove until`);
      return false;
    }
    if (untilMs > Date.now()) return true;
    this.warnings.push(
      `${name} is not published, because it ended at ${formatExpiry(untilMs)}; delete it from the files`,
    );
    return before !== undefined;
  }

  /**
   * Restricts the declared keys to existing keys. Files can require and revoke keys, but cannot create a key, change
   * its target, or make its host public.
   */
  #keepExistingKeys(wanted: PublicationResource, before: Resource | undefined): PublicationResource {
    const { name, user, to } = wanted;
    const earlier = before?.kind === 'Publication' ? before : undefined;
    const appHost = findSharedAppHost(name);
    const neededKey = appHost !== undefined || this.#deployment.keyedHosts.has(name);
    const names = wanted.keys ?? (earlier === undefined && neededKey ? [] : earlier?.keys);
    if (names === undefined) return wanted;
    if (wanted.keys === undefined && appHost === undefined)
      this.warnings.push(
        `${name} still needs a key, although these files list none; add keys: [${names.join(', ')}]; to make the host public instead, run as ${user}: xylem publish rm ${name}; xylem publish ${name}:${to}`,
      );
    const keys =
      (earlier?.user === user && earlier.to === to && earlier.keys?.filter((key) => names.includes(key))) || [];
    const missing = names.filter((key) => !keys.includes(key));
    const command = appHost === undefined ? `publish ${name}:${to} --key` : `apps share ${appHost} --name`;
    const isPublic = appHost !== undefined && missing[0] === PUBLIC_KEY_NAME;
    const remedy = isPublic ? `apps set ${appHost} --public, with --source if it had one` : `${command} ${missing[0]}`;
    if (missing.length > 0)
      this.warnings.push(`${name} has no key ${missing.join(' or ')}; as ${user}, run: xylem ${remedy}`);
    return { ...wanted, keys };
  }

  #fillDefaults(resource: Resource, deployed: DeployedResource | undefined): Resource {
    if (resource.kind === 'WorkloadRule') {
      const ttlSeconds = resource.account === '' ? 0 : resource.ttlSeconds || this.#defaults.ttlSeconds;
      return { ...resource, audience: resource.audience || this.#defaults.audience, ttlSeconds };
    }
    if (!isUserResource(resource) || resource.disabled === true) return resource;
    const { name } = resource;
    const record = this.#deployment.users.get(name);
    const disabled = outlastsFiles(record, resource.disabled);
    if (disabled && (resource.disabled === false || deployed?.ownership?.written.disabled === true)) {
      const cause = isDisabledByScim(record) ? 'SCIM deactivated' : 'an administrator or a restore disabled';
      this.warnings.push(
        `${name} stays disabled, because ${cause} them; to undo that, run: xylem users enable ${name}`,
      );
    }
    return { ...resource, disabled };
  }

  #report(source: Source, message: string): void {
    this.problems.push({ ...source, message });
  }
}

function listWritten(resource: Resource): OwnerRecord['written'] {
  if (isUserResource(resource)) return resource.disabled === undefined ? {} : { disabled: resource.disabled };
  if (resource.kind !== 'WorkloadRule') return {};
  const { audience, ttlSeconds } = resource;
  return { ...(audience !== '' && { audience }), ...(ttlSeconds !== 0 && { ttlSeconds }) };
}

function isEmptyLabels(resource: Resource | undefined): boolean {
  return resource?.kind === 'Labels' && resource.labels.length + resource.nodes.length === 0;
}

function isSame(before: Resource, after: Resource): boolean {
  return isDeepStrictEqual(toComparable(before), toComparable(after));
}

/**
 * Normalizes whitespace, key sets and the order of claims, because other commands and earlier releases may store these
 * differently from the files.
 */
function toComparable(resource: Resource): Resource {
  if (resource.kind === 'Policy') return { ...resource, text: normalizeText(resource.text).trimEnd() };
  if (resource.kind === 'OpenIdClient') return { ...resource, redirectUris: resource.redirectUris.toSorted() };
  if (resource.kind !== 'WorkloadRule') return resource;
  const claims = resource.claims.toSorted((a, b) => (a.claim < b.claim ? -1 : 1));
  return { ...resource, claims, jwks: trimKeySet(resource.jwks), ca: normalizeText(resource.ca).trim() };
}

/**
 * Returns a change's position in the write order: withdrawals come first, and no resource is missing while another
 * refers to it.
 */
function rank({ action, kind, after }: Change): number {
  if (action === 'remove')
    return { Publication: 0, OpenIdClient: 0, WorkloadRule: 0, User: 1, Policy: 2, Labels: 3, ServiceAccount: 7 }[kind];
  if (isUserResource(after) && after.disabled === true) return 1;
  // Workload rules are validated against their site's existing labels, so update labels before the rules and create
  // labels after them.
  const labels = action === 'create' ? 6 : 3;
  return { Policy: 2, Labels: labels, User: 4, ServiceAccount: 4, WorkloadRule: 5, Publication: 8, OpenIdClient: 8 }[
    kind
  ];
}

/**
 * Keeps TLS passthrough on unless a file sets `passthrough: false`, so that older files that omit the key do not turn
 * it off.
 */
function keepPassthrough(
  { passthrough, ...wanted }: PublicationResource,
  before: Resource | undefined,
): PublicationResource {
  const isOn = passthrough ?? (before?.kind === 'Publication' && before.passthrough === true);
  return isOn ? { ...wanted, passthrough: true } : wanted;
}

function keepLimits(resource: PublicationResource, before: Resource | undefined): PublicationResource {
  const earlier = before?.kind === 'Publication' ? before : undefined;
  const { untilMs = earlier?.untilMs ?? Infinity, ...wanted } = resource;
  return withSources(untilMs === Infinity ? wanted : { ...wanted, untilMs }, wanted.sources ?? earlier?.sources);
}

/** Keeps a user's address if the file has no `email`, as files written for earlier releases do not. */
function keepEmail(wanted: Resource, before: Resource | undefined): Resource {
  if (!isUserResource(wanted)) return wanted;
  const { email = isUserResource(before) ? before.email : undefined, ...user } = wanted;
  return email ? { ...user, email } : user;
}

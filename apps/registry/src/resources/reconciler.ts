/** `xylem export`, `diff` and `apply`. docs/reference/resources.md states the guarantees. */
import { setTimeout as sleep } from 'node:timers/promises';
import { quote } from '@xylem/base';
import { RegistryRequestError } from '@xylem/operations/errors';
import { compareUnchanged } from '@xylem/pki';
import type { TransactionPlan } from '@xylem/pki';
import { resources as wire } from '@xylem/wire/admin';
import type { ActivePolicy } from '../access/policy/active-policy.ts';
import { summarizeAccess } from '../access/policy/change-summary.ts';
import { PolicyStore } from '../access/policy/policies.ts';
import type { PolicyView } from '../access/policy/policy-view.ts';
import { mergeTransactions, planWrite, retryOnConflict } from '../store/transaction.ts';
import { getRuleDefaults } from '../accounts/workloads/workload-rules.ts';
import { findUserExcess, measureAdditions, measureUsers } from '../accounts/users/user-capacity.ts';
import { findInstance, readDeployment } from './deployed.ts';
import type { Deployment } from './deployed.ts';
import { deleteJournals, writeJournal } from './journal.ts';
import { createPacer } from '../store/pacer.ts';
import { findExcessRemovals, isCountedRemoval, planChanges, withoutDefaults } from './plan.ts';
import type { Change, Plan, PlanOptions } from './plan.ts';
import { MAX_PROBLEMS, readResourceFiles } from './read-files.ts';
import type { ParsedFiles } from './read-files.ts';
import { NO_SOURCE, formatResource, isUserResource } from './resource.ts';
import type { Problem } from './resource.ts';
import { APPLY_COUNT_KEY, APPLY_PROGRESS_KEY } from '../store/records/apply-records.ts';
import type { OwnerRecord } from '../store/records/apply-records.ts';
import { NO_ADMINISTRATOR } from '../access/policy/administrators.ts';
import { findPossibleSecrets, reviewPlan } from './review.ts';
import { Rollout } from './rollout.ts';
import type { RolloutDeps } from './rollout.ts';
import { explainError } from './schema.ts';
import { findDeploymentMismatch, identifyDeployment, writeDeploymentFile } from './scope.ts';
import { StoreSnapshot } from './snapshot.ts';
import { stageChange } from './stage-change.ts';
import type { Run } from './stage-change.ts';
import { StagedStore } from './staged-store.ts';
import { writeResourceFiles } from './write-files.ts';
import { inheritanceError, listInheritance } from '../access/policy/name-reuse.ts';

export interface ResourceReconcilerDeps extends RolloutDeps {
  readonly activePolicy: ActivePolicy;
}

/** A validated plan, with its writes staged. */
interface Prepared {
  readonly plan: wire.ResourcePlan;
  readonly changes: readonly Change[];
  readonly snapshot: StoreSnapshot;
  readonly stage: StagedStore;
  /** The users whose access the plan changes. */
  readonly affected: ReadonlySet<string>;
}

type RunOptions = PlanOptions & { readonly otherDeployment: boolean };

type Written = Pick<wire.ApplyResourcesResponse, 'finished' | 'skipped'>;

const DEFAULT_OWNER = 'default';
const OWNER_NAME = /^[A-Za-z0-9][\w./@-]{0,99}$/;
const EMPTY_FILE =
  'the file is empty, and this run would remove every resource of some kind; if that is intended, delete the file or write a comment in it';
const MAX_WARNINGS = 50;
/** Limit on queued calls. Calls run one at a time, because each holds a copy of all records in memory. */
const MAX_WAITING_CALLS = 8;
const OTHER_RUN_TIMEOUT_MS = 60_000;
const PROPAGATION_TIMEOUT_MS = 2_000;
const POLL_MS = 20;

/** Methods reject with a RegistryRequestError, a RecordError, a StoreDownError or an AuditError. */
export class ResourceReconciler {
  readonly #deps: ResourceReconcilerDeps;
  readonly #rollout: Rollout;
  #queue: Promise<unknown> = Promise.resolve();
  /** Reads and writes are counted separately, so that auditors cannot fill the queue and block administrators. */
  readonly #waiting = { read: 0, write: 0 };

  constructor(deps: ResourceReconcilerDeps) {
    this.#deps = deps;
    this.#rollout = new Rollout(deps);
  }

  /**
   * Call this before the mirror is loaded, so that the registry does not start with a partly applied run. Never
   * rejects.
   */
  finishInterruptedRun(): Promise<void> {
    return this.#rollout.resume();
  }

  close(): void {
    this.#rollout.close();
  }

  /** Whether the resource that an owner record describes still exists. */
  isCurrent(record: OwnerRecord): boolean {
    const user =
      record.kind === 'Publication' ? this.#deps.activePolicy.rules.published.get(record.name)?.user : record.name;
    return user !== undefined && findInstance(this.#deps.store.mirror, { ...record, user }) === record.instance;
  }

  export(
    { owner, declareDeployment }: wire.ExportResourcesRequest,
    view: PolicyView,
  ): Promise<wire.ExportResourcesResponse> {
    return this.#enqueue('read', async () => {
      const snapshot = await this.#loadSnapshot();
      const { resources, revision } = await readDeployment(snapshot);
      const selected = [...resources.values()].filter(({ ownership, isImplicit }) =>
        owner === '' ? !isImplicit : ownership?.owner === owner,
      );
      const defaults = getRuleDefaults(this.#deps);
      const written = selected
        .map((each) => withoutDefaults(each, defaults))
        .map((each) => (each.kind === 'Policy' ? { ...each, text: view(each.text) } : each));
      const files = await writeResourceFiles(written);
      if (declareDeployment === true && files.length > 0)
        files.push(writeDeploymentFile(identifyDeployment(snapshot, this.#deps.root), owner));
      return { files, revision, warnings: written.flatMap(findPossibleSecrets) };
    });
  }

  diff(desired: wire.DesiredResources, actor: string, view: PolicyView): Promise<wire.ResourcePlan> {
    return this.#enqueue('read', async () => {
      const options = readOptions(desired);
      return (await this.#prepare(await readResourceFiles(desired.files), options, actor, view)).plan;
    });
  }

  /** @param checkCaller Throws if the caller is no longer an administrator, as may happen while the call waits. */
  apply(
    desired: wire.DesiredResources,
    expectedRevision: string,
    actor: string,
    checkCaller: () => void,
  ): Promise<wire.ApplyResourcesResponse> {
    return this.#enqueue('write', async () => {
      const options = readOptions(desired);
      const files = await readResourceFiles(desired.files);
      return retryOnConflict(async () => {
        const prepared = await this.#prepare(files, options, actor, (text) => text);
        checkCaller();
        const { plan } = prepared;
        if (plan.problems.length > 0) return { plan, accepted: false, finished: false, skipped: [] };
        if (expectedRevision !== '' && expectedRevision !== plan.revision) {
          const problem = `the resources have changed since revision ${quote(expectedRevision)}, so nothing was applied`;
          throw new RegistryRequestError('conflict', problem, 'review the files again: xylem diff');
        }
        const written = await this.#write(prepared, { owner: options.owner, actor });
        const outage = written?.finished === false ? this.#rollout.outage : undefined;
        const warnings = [...plan.warnings, ...(outage === undefined ? [] : [outage.message])];
        return written && { plan: { ...plan, warnings }, accepted: true, ...written };
      });
    });
  }

  async #enqueue<Result>(kind: 'read' | 'write', call: () => Promise<Result>): Promise<Result> {
    if (this.#waiting[kind] >= MAX_WAITING_CALLS)
      throw new RegistryRequestError('unavailable', 'too many runs of apply, diff and export are waiting', 'try again');
    this.#waiting[kind] += 1;
    const result = this.#queue.then(call).finally(() => (this.#waiting[kind] -= 1));
    this.#queue = result.catch(() => undefined);
    return result;
  }

  /** Returns the records at a revision at which no run is partly written. */
  async #loadSnapshot(): Promise<StoreSnapshot> {
    const { store } = this.#deps;
    const earlierOutage = this.#rollout.outage;
    for (const deadline = performance.now() + OTHER_RUN_TIMEOUT_MS; performance.now() < deadline;) {
      const isBusy = (await store.read(APPLY_PROGRESS_KEY, String)).record !== undefined;
      const snapshot = isBusy ? await sleep(10 * POLL_MS, undefined) : await StoreSnapshot.load(store);
      if (snapshot !== undefined && snapshot.get(APPLY_PROGRESS_KEY) === undefined) return snapshot;
      // Fail only on an outage that occurred during this wait, because an earlier outage may be over.
      const { outage } = this.#rollout;
      if (outage !== undefined && outage !== earlierOutage)
        throw new RegistryRequestError('unavailable', `an earlier xylem apply cannot be finished: ${outage.message}`);
    }
    throw new RegistryRequestError(
      'unavailable',
      'another xylem apply has not finished writing its changes',
      'try again',
    );
  }

  /** Validates the files by staging every change. */
  async #prepare(files: ParsedFiles, given: RunOptions, actor: string, view: PolicyView): Promise<Prepared> {
    const snapshot = await this.#loadSnapshot();
    const deployment = await readDeployment(snapshot);
    const stage = new StagedStore(this.#deps.store, snapshot);
    const [{ revision }, affected] = [deployment, new Set<string>()];
    const refuse = (problems: readonly Problem[]): Prepared => {
      const plan = wire.ResourcePlan.fromPartial({ revision, problems: problems.slice(0, MAX_PROBLEMS) });
      return { plan, changes: [], snapshot, stage, affected };
    };
    if (files.problems.length > 0) return refuse(files.problems);
    const { scope } = files;
    const mismatch = scope && findDeploymentMismatch(scope, identifyDeployment(snapshot, this.#deps.root));
    if (scope !== undefined && mismatch !== undefined && !given.otherDeployment)
      return refuse([{ ...scope.source, message: mismatch }]);
    if (scope?.owner !== undefined && scope.owner !== given.owner)
      return refuse([{ ...scope.source, message: `these files are for another owner; add --owner ${scope.owner}` }]);
    // Ignore `complete` if the files were written for another deployment.
    const isComplete = scope?.complete === true && mismatch === undefined && !given.release;
    const options = { ...given, root: this.#deps.root, isComplete, prune: given.prune || isComplete };
    if (files.declarations.size === 0 && !options.release) {
      const effect = options.prune ? `, so pruning would remove everything that ${options.owner} owns` : '';
      return refuse([{ ...NO_SOURCE, message: `the files contain no resources${effect}; check the path` }]);
    }
    const planned = await planChanges(files.declarations, deployment, options, getRuleDefaults(this.#deps));
    const excess = findExcessRemovals(planned, scope?.maxRemovals) ?? findExcessUsers(planned, deployment);
    if (excess !== undefined)
      return refuse([{ ...(scope?.source ?? NO_SOURCE), message: excess }, ...planned.problems]);
    const { changes } = planned;
    const problems = [...planned.problems, ...(await this.#stageAll(stage, changes, { ...options, actor }))];
    problems.push(...(await findNameReuseProblems(new StagedStore(this.#deps.store, snapshot), stage, changes)));
    if (problems.length > 0) return refuse(problems);
    const review = await reviewPlan(planned, deployment, view, affected);
    const removals = changes.filter(isCountedRemoval);
    // A file may always have been empty, so it must not block an ordinary removal.
    const kinds = new Set([...files.declarations.values()].map(({ resource }) => resource.kind));
    if (options.prune && files.emptyPaths.length > 0 && removals.some(({ kind }) => !kinds.has(kind)))
      return refuse(files.emptyPaths.map((path) => ({ path, line: 1, message: EMPTY_FILE })));
    if (removals.length > 0 && !given.prune && review.warnings.includes(NO_ADMINISTRATOR)) {
      const message = 'no administrator would remain; apply the whole directory, or add --prune if this is intended';
      return refuse([{ ...NO_SOURCE, message }]);
    }
    const all = [
      ...files.emptyPaths.map((path) => `${path} is empty; if that is intended, delete it or write a comment in it`),
      ...review.warnings,
      ...planned.warnings,
      ...(await findPolicyWarnings(stage, changes, actor)),
    ];
    const more = all.length > MAX_WARNINGS ? [`and ${all.length - MAX_WARNINGS} more warnings`] : [];
    const warnings = [...all.slice(0, MAX_WARNINGS), ...more];
    return { plan: { ...review, revision, problems: [], warnings }, changes, snapshot, stage, affected };
  }

  async #stageAll(stage: StagedStore, changes: readonly Change[], run: Run): Promise<readonly Problem[]> {
    const pace = createPacer();
    const problems: Problem[] = [];
    for (const change of changes) {
      const branch = stage.branch();
      try {
        await stageChange(branch, change, run, this.#deps);
        stage.merge(branch);
      } catch (error) {
        if (!(error instanceof RegistryRequestError)) throw error;
        problems.push({ ...change.source, message: `${formatResource(change)}: ${explainError(error)}` });
      }
      await pace();
    }
    return problems;
  }

  /**
   * Accepts a run in one transaction, which holds either its writes or the name of its journal. Resolves with undefined
   * on a write conflict.
   */
  async #write({ plan, changes, snapshot, stage, affected }: Prepared, run: Run): Promise<Written | undefined> {
    if (changes.length === 0) return { finished: true, skipped: [] };
    const { store, audit } = this.#deps;
    const [count, progress] = [snapshot.peek(APPLY_COUNT_KEY), snapshot.peek(APPLY_PROGRESS_KEY)];
    const runNumber = Number(count.record ?? 0) + 1;
    const journal = stage.fits() ? undefined : await writeJournal(store, runNumber, changes);
    const first = journal === undefined ? stage : new StagedStore(store, snapshot);
    const start: TransactionPlan =
      journal === undefined
        ? { compares: [compareUnchanged(progress)], steps: [] }
        : planWrite(progress, { ...journal, ...run, next: 0 });
    const tally = (action: Change['action']): number => changes.filter((change) => change.action === action).length;
    const details = { created: tally('create'), updated: tally('update'), removed: tally('remove'), run: runNumber };
    const access = { changes: plan.access, omitted: plan.accessOmitted, incomplete: plan.accessIncomplete };
    const event = {
      kind: 'resources.applied',
      actor: run.actor,
      subject: run.owner,
      outcome: 'done',
      details,
    } as const;
    first.audit.record({ ...event, ...summarizeAccess(access, affected) });
    if (!(await first.flush(audit, mergeTransactions(planWrite(count, String(runNumber)), start)))) return undefined;
    // The run is now committed, so swallow later errors. Rejecting would wrongly suggest that nothing was applied.
    const skipped = await (journal === undefined
      ? deleteJournals(store, runNumber).then(
          () => [],
          () => [],
        )
      : this.#rollout.write(journal.journal, { changes, snapshot }).catch(() => undefined));
    if (skipped !== undefined) await this.#waitForEffect(runNumber);
    return { finished: skipped !== undefined, skipped: [...(skipped ?? [])] };
  }

  /** Waits up to 2 s for a run to take effect in this registry, so that callers can read their own writes. */
  async #waitForEffect(runNumber: number): Promise<void> {
    const { mirror } = this.#deps.store;
    const isVisible = (): boolean =>
      Number(mirror.get(APPLY_COUNT_KEY)) >= runNumber && mirror.get(APPLY_PROGRESS_KEY) === undefined;
    const deadline = performance.now() + PROPAGATION_TIMEOUT_MS;
    while (!isVisible() && performance.now() < deadline) await sleep(POLL_MS);
    this.#deps.activePolicy.refresh();
  }
}

function findExcessUsers({ changes, outcome }: Plan, { users }: Deployment): string | undefined {
  const written = changes.filter(({ action }) => action !== 'adopt');
  const policy = outcome.get('Policy/policy');
  const added = measureAdditions(
    written.map(({ before, after }) => [
      isUserResource(before) ? before : undefined,
      isUserResource(after) ? after : undefined,
    ]),
    policy?.kind === 'Policy' ? policy.text : '',
  );
  const excess = findUserExcess(measureUsers([...users.values()]), added);
  return excess && explainError(excess);
}

function readOptions({ owner, prune, release, takeOver, otherDeployment = false }: wire.DesiredResources): RunOptions {
  if (owner !== '' && !OWNER_NAME.test(owner)) {
    const remedy = 'use 1 to 100 letters, digits or . _ - / @, such as acme/infra';
    throw new RegistryRequestError('invalid', `invalid owner ${quote(owner)}`, remedy);
  }
  if (prune && release) throw new RegistryRequestError('invalid', 'cannot both prune and release', 'choose one');
  return { owner: owner || DEFAULT_OWNER, prune, release, takeOver, otherDeployment };
}

/**
 * Checks a new policy against the users and labels after the run. If the policy is unchanged, checks only its
 * approvers.
 */
async function findPolicyWarnings(
  stage: StagedStore,
  changes: readonly Change[],
  actor: string,
): Promise<readonly string[]> {
  const { after } = changes.find(({ kind, action }) => kind === 'Policy' && action !== 'adopt') ?? {};
  const policies = new PolicyStore({
    store: stage,
    audit: stage.audit,
    now: Date.now,
    unpublish: async () => undefined,
  });
  if (after?.kind !== 'Policy') return policies.checkApprovers();
  const outcome = await policies.set(after.text, 0, actor, true);
  return outcome.kind === 'invalid' ? [] : outcome.warnings;
}

/** Reports the created users who would inherit from an earlier user. What the run itself grants or deletes does not count. */
async function findNameReuseProblems(
  before: StagedStore,
  after: StagedStore,
  changes: readonly Change[],
): Promise<readonly Problem[]> {
  const pace = createPacer();
  const problems: Problem[] = [];
  for (const change of changes.filter((each) => each.action === 'create' && isUserResource(each.after))) {
    await pace();
    const left = await listInheritance(before, change.name);
    const kept =
      left.length === 0 ? [] : (await listInheritance(after, change.name)).filter((each) => left.includes(each));
    if (kept.length === 0) continue;
    const message = `${formatResource(change)}: ${explainError(inheritanceError(change.name, kept))} before you apply`;
    problems.push({ ...change.source, message });
  }
  return problems;
}

import { formatTarget, isNetworkPattern, matchesNetworkPattern, parsePort } from '@xylem/base';
import type { Target } from '@xylem/base';
import type { AccessEnd } from '@xylem/api';
import type { SiteLabelMap } from '@xylem/policy/labels';
import {
  evaluatePolicy,
  evaluatePolicyForAnyPort,
  findChannelDenial,
  findLoginEnd,
  findMfaRequirement,
  findNextExpiry,
  findRestrictingRule,
  inferHostKind,
  isAdmin,
  isClusterTarget,
  isDatabaseRule,
  mayAgentRecord,
  mayAudit,
  KUBERNETES_NODE,
  listChangedKeys,
  listRestrictingRules,
  matchesPattern,
  resolvePrincipals,
  permitsConnection,
  mayPublish,
  toDenial,
  findScopeDenial,
  findDialledApp,
} from '@xylem/policy';
import type { Denial, PolicyDecision, PolicyQuery, Policy, RecordedChannel, Rule, TargetAlias } from '@xylem/policy';
import type { registry as wire } from '@xylem/wire/registry';
import { AccessOverview } from './access-overview.ts';
import type { DialAccessRequest, PublishedDial } from './dial-access-request.ts';
import { EMPTY_POLICY, readReceivedPolicy } from './received-policy.ts';
import { ServedTargets } from './served-targets.ts';
import type { PublicationLists } from './served-targets.ts';
import { now } from '../clock.ts';

export type { DialAccessRequest, PublishedDial };

/** Name prefix of a registry's built-in administrator, as in `admin@r1`. It is reserved and appears in no policy. */
const OWN_ADMIN = 'admin@';

type PolicyPart = PublicationLists &
  Pick<wire.Security, 'revision' | 'policyVersion' | 'rules' | 'groups' | 'userLoginsDigest'> &
  Partial<
    Pick<
      wire.Security,
      'appsWithOptions' | 'appPins' | 'http2' | 'approvedRequests' | 'pendingRequests' | 'isRolledBack'
    >
  >;

/** Time within which a policy change normally propagates from this root proxy to its agents. */
const PROPAGATION_MS = 2_000;
const UNKNOWN =
  'this root proxy has not received the policy from a registry yet, so it denies all connections; try again soon or use another root proxy';
const UNREADABLE =
  'this root proxy cannot read the policy from the registry, so it denies all connections; upgrade the root proxy';
const ROLLED_BACK =
  'the store was rolled back, so access is suspended until an administrator accepts that; ask one to run xylem doctor';

/**
 * Checks dials against the latest policy, so that they can be refused early. Targets are matched only by name here, and
 * the agent makes the final decision. All dials are denied until the first policy arrives, and the last policy still
 * applies while no registry is reachable.
 */
export class DialAuthorizer {
  /**
   * Returns whether a site's `xylem-kubernetes` node is an API server, or undefined if its agents are not connected
   * here.
   */
  findIsCluster: (leaf: string) => boolean | undefined = () => undefined;
  /** Returns whether a node is a database, or undefined if its agents are not connected here. */
  findIsDatabase: (leaf: string, node: string) => boolean | undefined = () => undefined;
  /** The approved access requests, whose details are added to audit events. */
  approvedRequests: readonly wire.ApprovedRequest[] = [];
  readonly served = new ServedTargets((dial) => this.#mayPublish(dial));
  readonly overview = new AccessOverview({
    policy: () => this.#policy,
    groupsOf: (user) => this.#groups.get(user) ?? [],
    questionOf: (dial) => this.#questionOf(dial),
  });
  #policy: Policy = EMPTY_POLICY;
  #groups: ReadonlyMap<string, readonly string[]> = new Map();
  #problem: string | undefined = UNKNOWN;
  /** The highest revision seen. Updates from different sessions can arrive out of order. */
  #revision = -1n;
  /** The active policy as it was received. */
  #rules: string | undefined;
  #isRolledBack = false;
  #hasLabelRules = false;
  #hasDatabaseRules = false;
  #changes = 0;
  #changedAt = -Infinity;
  #listsText = '';
  #appsText = '';
  #version: number | undefined;
  readonly #onProblem: (detail: string) => void;

  /** @param onProblem Called if the policy cannot be parsed. */
  constructor(onProblem: (detail: string) => void) {
    this.#onProblem = onProblem;
  }

  /** A user-facing reason why all dials are currently rejected, or undefined if a policy is active. */
  get problem(): string | undefined {
    return this.#problem;
  }

  /** The active policy version: 0 if no policy was ever set, undefined until a registry has sent one. */
  get version(): number | undefined {
    return this.#version;
  }

  /** Whether a policy change closes the open connections that the new policy denies. */
  get cutsOpenConnections(): boolean {
    return this.#policy.cutOpenConnections;
  }

  /**
   * An opaque value that changes when permissions may have changed, and again PROPAGATION_MS later, when agents have
   * the new policy. A connection granted in an earlier epoch needs a new grant before it carries new requests.
   */
  get epoch(): string {
    return `${this.#changes}${now() - this.#changedAt < PROPAGATION_MS ? '' : '+'}`;
  }

  /** Applies an update from the registry. Returns true if permissions may have changed. */
  update(update: PolicyPart): boolean {
    const { revision, policyVersion, groups, published, userLoginsDigest, appsWithOptions = '', appPins = [] } = update;
    if (revision < this.#revision) return false;
    this.#revision = revision;
    this.#version = Number(policyVersion);
    this.#isRolledBack = update.isRolledBack === true;
    const { keyedHosts = [], appKeys = [], passthroughHosts = [], limitedPublications = [] } = update;
    const lists = [
      published,
      keyedHosts,
      appKeys,
      passthroughHosts,
      limitedPublications,
      update.expiringPublications ?? [],
    ];
    const listsText = JSON.stringify([lists, userLoginsDigest]);
    const [before, after] = [this.#groups, new Map(groups.map((entry) => [entry.user, entry.groups]))];
    this.#groups = after;
    this.served.appPins = appPins;
    this.served.http2 = update.http2;
    this.approvedRequests = update.approvedRequests ?? [];
    this.overview.pendingRequests = update.pendingRequests ?? [];
    const areRulesNew = this.#problem === UNKNOWN || update.rules !== this.#rules;
    const isAppsNew = areRulesNew || appsWithOptions !== this.#appsText;
    if (!isAppsNew && listsText === this.#listsText && listChangedKeys(before, after).length === 0) return false;
    this.#listsText = listsText;
    this.#changed();
    if (areRulesNew) this.#read(update.rules);
    if (isAppsNew) this.#readApps(appsWithOptions);
    this.served.setPublications(update);
    return true;
  }

  /** The trusted labels, or undefined if they are not known. */
  get labels(): SiteLabelMap | undefined {
    return this.#policy.siteLabels;
  }

  /** Replaces the trusted labels, against which the rules with labels are matched. */
  setLabels(siteLabels: SiteLabelMap | undefined): void {
    this.#policy = { ...this.#policy, siteLabels };
    if (!this.#hasLabelRules) return;
    this.#changed();
    this.served.checkPublications();
  }

  /**
   * Applies the shares of an update that `update` has been given, and returns the sites of those that changed. It starts
   * no new epoch, because a share affects only its own site.
   */
  updateShares({ revision, shares }: Pick<wire.Security, 'revision' | 'shares'>): ReadonlySet<string> {
    const changed = revision < this.#revision ? new Set<string>() : this.served.shares.update(shares);
    if (changed.size === 0) return changed;
    this.#policy = { ...this.#policy, shares: this.served.shares.bySite };
    this.served.checkShares();
    return changed;
  }

  #changed(): void {
    this.#changes += 1;
    this.#changedAt = now();
  }

  #read(rules: string | undefined): void {
    this.#rules = rules;
    const policy = readReceivedPolicy(rules);
    this.#problem = policy === undefined ? UNREADABLE : undefined;
    if (policy === undefined) this.#onProblem(UNREADABLE);
    this.#policy = { ...(policy ?? EMPTY_POLICY), siteLabels: this.labels, shares: this.served.shares.bySite };
    this.#hasDatabaseRules = this.#policy.rules.some(isDatabaseRule);
    this.#hasLabelRules = this.#policy.rules.some(({ labels }) => labels !== undefined);
  }

  #readApps(appsWithOptions: string): void {
    this.#appsText = appsWithOptions;
    const unreadable = this.served.setApps(this.#policy, appsWithOptions);
    if (unreadable.length > 0)
      this.#onProblem(
        `cannot serve the web apps ${unreadable.join(', ')}: the policy sets options that this version does not support; upgrade this root proxy`,
      );
  }

  /** Returns the earliest time after `nowMs` at which a rule, a publication or a key expires, or Infinity. */
  findNextExpiry(nowMs: number): number {
    return Math.min(findNextExpiry(this.#policy, nowMs), this.served.findNextExpiry(nowMs));
  }

  /** Returns a user-facing reason why the dial is denied, or undefined if it may go on to the agent. */
  denial(dial: DialAccessRequest): string | undefined {
    return this.refusal(dial)?.detail;
  }

  /** Returns a user-facing reason if the user has no access because a rollback of the store has not been accepted. */
  suspension(user: string): string | undefined {
    return this.#isRolledBack && !this.isAdmin(user) ? ROLLED_BACK : undefined;
  }

  /** Like `denial`, with a reason code. */
  refusal(dial: DialAccessRequest): Denial | undefined {
    if (this.#problem !== undefined) return { reason: 'other', detail: this.#problem };
    const outside = dial.delegation && findScopeDenial(dial.delegation, dial);
    if (outside !== undefined) return outside;
    const question = this.#questionOf(dial);
    const denial = this.#decide(dial, question) ?? this.#decideApp(question) ?? this.#decideHost(dial, question);
    const suspension = denial && this.suspension(dial.user);
    if (suspension !== undefined) return { reason: 'other', detail: suspension };
    if (denial === undefined || question.isDatabase !== undefined || !this.#hasDatabaseRules) return denial;
    // The node's kind is unknown here, so also evaluate a non-SSH dial as a database dial. The root proxy that has the
    // tunnel checks again with the actual kind.
    if (dial.userRequest?.wantsHostKey === true) return denial;
    const asDatabase = this.#decide(dial, { ...question, isDatabase: true });
    if (asDatabase === undefined) return undefined;
    const isMoreHelpful = asDatabase.reason === 'approval-required' || asDatabase.reason === 'seal-required';
    return denial.reason === 'policy' && isMoreHelpful ? asDatabase : denial;
  }

  /** A rule for a route's port does not open the app, so a dial to a route needs the app's own upstream too. */
  #decideApp(question: PolicyQuery): Denial | undefined {
    const app = this.served.apps.get(question.app ?? '');
    if (app?.options?.routes === undefined || formatTarget(app) === formatTarget(question)) return undefined;
    return this.refusal({ ...app, user: question.user, app: question.app });
  }

  /** A connection that was opened under a wildcard also needs the exact app that has since taken its host name. */
  #decideHost({ appHost, user }: DialAccessRequest, question: PolicyQuery): Denial | undefined {
    if (appHost === undefined) return undefined;
    const found = this.served.findApp(appHost);
    if (found === undefined) return { reason: 'other', detail: `${appHost} is no longer served` };
    return found.key === question.app ? undefined : this.refusal({ ...found.app, user, app: found.key });
  }

  #decide(dial: DialAccessRequest, question: PolicyQuery): Denial | undefined {
    // Only the root proxy with the tunnel can resolve the port. It checks the policy again afterwards.
    const isLater = dial.port === 0;
    const decision = isLater
      ? evaluatePolicyForAnyPort(this.#policy, question)
      : evaluatePolicy(this.#policy, question);
    const endsInAgent = isClusterTarget(question) || question.isDatabase === true;
    const isLeftToAgent = (endsInAgent || isRecordableByAgent(dial)) && mayAgentRecord(this.#policy, decision);
    const isRecorded = isLater || dial.isRecorded === true || isLeftToAgent;
    const isSealed = isLater || dial.seal !== undefined;
    return permitsConnection(decision, isRecorded, isSealed) ? undefined : toDenial(decision, question, isLeftToAgent);
  }

  /** Reports whether the policy requires recording for the target, which is an SSH server. */
  mustRecord(dial: DialAccessRequest): boolean {
    return evaluatePolicy(this.#policy, { ...this.#questionOf(dial), isSsh: true }).recordedBy !== undefined;
  }

  /** Returns a user-facing reason if the policy's record rules forbid this kind of SSH channel. */
  channelDenial(
    dial: DialAccessRequest,
    aliases: readonly TargetAlias[],
    channel: RecordedChannel,
  ): string | undefined {
    return this.#problem ?? findChannelDenial(this.#policy, this.#questionOf(dial), aliases, channel);
  }

  /** The age public keys to which recordings are encrypted. */
  get recordingRecipients(): readonly string[] {
    return this.#policy.recordingRecipients ?? [];
  }

  /** Returns how recent a second factor must be for an allowed dial, or undefined if it needs none. */
  mfaRequirement(dial: DialAccessRequest): PolicyDecision['mfa'] {
    return evaluatePolicy(this.#policy, this.#questionOf(dial)).mfa;
  }

  /**
   * Like `mfaRequirement`, but for another port of the dial's node. `any` returns the strictest requirement of all
   * ports.
   */
  mfaRequirementOnNode(dial: DialAccessRequest, port: number | 'any'): PolicyDecision['mfa'] {
    return findMfaRequirement(this.#policy, this.#questionOf(dial), port);
  }

  /**
   * Reports whether any rule at the dial's site requires a second factor from the user. This includes rules that match
   * by address, which only the agent can evaluate.
   */
  hasMfaRule(dial: DialAccessRequest): boolean {
    return listRestrictingRules(this.#policy, this.#questionOf(dial)).some(
      (rule) => rule.mfaMs !== undefined && !isDatabaseRule(rule),
    );
  }

  /**
   * Reports whether the user may reach the target, ignoring recording and sealing requirements. A database cannot serve
   * as a web app or terminal, so it counts as reachable only if the caller sets `isDatabase`.
   */
  mayDial(dial: DialAccessRequest): boolean {
    if (dial.isDatabase === undefined && this.findIsDatabase(dial.leaf, dial.node) === true) return false;
    return this.denial({ ...dial, isDatabase: dial.isDatabase === true, isRecorded: true, seal: {} }) === undefined;
  }

  /** Whether a listing shows a port to the user: `mayDial`, unless the agent is known to refuse it. */
  mayList(dial: DialAccessRequest): boolean {
    return this.mayDial(dial) && !this.overview.isClosed(dial);
  }

  /** Returns when the access to a target expires, in Unix milliseconds, or undefined if it does not. */
  findExpiry(dial: DialAccessRequest): number | undefined {
    return evaluatePolicy(this.#policy, this.#questionOf(dial)).untilMs;
  }

  /** Returns when the user's permission to log in as `account` on the target ends, or undefined if it is permanent. */
  findLoginEnd(dial: DialAccessRequest, account: string): AccessEnd | undefined {
    return findLoginEnd(this.#policy, this.#questionOf(dial), account);
  }

  /** Reports whether the `networks` of any rule, for any user, cover the target's DNS name at its leaf cluster. */
  coversDnsName({ leaf, node }: Target): boolean {
    return this.#policy.rules.some(
      ({ leaves, targets }) =>
        targets.some((target) => isNetworkPattern(target.node) && matchesNetworkPattern(target.node, node)) &&
        leaves.some((pattern) => matchesPattern(pattern, leaf)),
    );
  }

  /** Returns a deny, record or seal rule that covers a port of the dial's node, if there is one. */
  restriction(dial: DialAccessRequest, port: number | 'any'): Rule | undefined {
    return findRestrictingRule(this.#policy, this.#questionOf(dial), port);
  }

  groupsOf(user: string): readonly string[] {
    return [...resolvePrincipals(this.#policy, user, this.#groups.get(user) ?? []).groups];
  }

  isAdmin(user: string): boolean {
    return user.startsWith(OWN_ADMIN) || isAdmin(this.#policy, user, this.#groups.get(user) ?? []);
  }

  /** Whether the user is an auditor or an administrator. */
  mayAudit(user: string): boolean {
    return user.startsWith(OWN_ADMIN) || mayAudit(this.#policy, user, this.#groups.get(user) ?? []);
  }

  #mayPublish(dial: PublishedDial): boolean {
    // Assume that the node is not a database, because this result is cached and a node's kind can change. If it is a
    // database, each dial is refused anyway.
    const question = this.#questionOf({ ...dial, isDatabase: false });
    return mayPublish(this.#policy, question, parsePort(dial.at) ?? dial.at, this.served.apps);
  }

  #questionOf({ user, leaf, node, port, isListedNode, isDatabase, userRequest, app }: DialAccessRequest): PolicyQuery {
    const isSsh = userRequest?.wantsHostKey;
    const groups = this.#groups.get(user) ?? [];
    const isCluster = node === KUBERNETES_NODE ? this.findIsCluster(leaf) : false;
    return inferHostKind(this.#policy, {
      user,
      groups,
      leaf,
      node,
      port,
      isListedNode,
      isCluster,
      isDatabase: isDatabase ?? this.findIsDatabase(leaf, node),
      isSsh,
      app: userRequest === undefined ? app : findDialledApp(userRequest),
      nowMs: Date.now(),
    });
  }
}

/**
 * Reports whether the dial may be an `xylem ssh` session, which the agent can record. Resumes are included, because
 * only the agent knows whether the resumed connection is SSH.
 */
function isRecordableByAgent({ userRequest, resume }: DialAccessRequest): boolean {
  return userRequest?.who?.$case === 'certificate' && (userRequest.wantsHostKey === true || resume !== undefined);
}

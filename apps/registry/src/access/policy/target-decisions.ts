import { formatTarget, parseAddressLabel } from '@xylem/base';
import type { Delegation } from '@xylem/base';
import {
  classifyUsers,
  evaluatePolicy,
  findRequestableLogin,
  findReservation,
  findSealRule,
  formatReservation,
  findLoginExpiry,
  allowedDatabaseRoles,
  allowedSshLogins,
  listAccountHolders,
  listLoginExpiries,
  listPortBoundLogins,
  needsTicket,
  evaluateGrant,
  listPrivileges,
  listRestrictingRules,
} from '@xylem/policy';
import type {
  GrantedRole,
  PolicyDecision,
  PolicyQuery,
  RequestableRule,
  Rule,
  Policy,
  Subject,
  Grant,
  GrantDenial,
} from '@xylem/policy';
import type { StoreMirror } from '../../store/mirror.ts';
import {
  findDatabasePort,
  findIsCluster,
  findReportedPorts,
  findSiteFacts,
  isAddressInGrantedSubnet,
  isAddressListedAsNode,
  listAgentOffers,
} from './listed-nodes.ts';
import type { UserRecord } from '../../store/records/user-record.ts';

/** A user and the port that they want to reach. */
type UserTarget = Omit<PolicyQuery, 'groups' | 'nowMs'>;

interface AllowedUser {
  readonly user: string;
  /** A rule that requires the user's connections to be recorded or sealed. */
  readonly restrictedBy: string | undefined;
}

/** The part of `ActivePolicy` that decisions read. */
interface PolicySource {
  readonly rules: {
    readonly policy: Policy;
    readonly groups: ReadonlyMap<string, readonly string[]>;
    readonly userLogins: ReadonlyMap<string, readonly string[]>;
  };
  getUserGroups(user: string): readonly string[];
  user(name: string): UserRecord | undefined;
}

/** Decides what a user may do at a target, from the active policy and from what agents have reported about the target. */
export class TargetDecisions {
  readonly #source: PolicySource;
  readonly #mirror: StoreMirror;
  readonly #now: () => number;

  constructor(source: PolicySource, mirror: StoreMirror, now: () => number) {
    this.#source = source;
    this.#mirror = mirror;
    this.#now = now;
  }

  /**
   * Decides whether the policy allows a dial. A closed upstream of an app is denied under its other names too.
   *
   * @param extra Additional groups to assume, for simulating an SSO login in `xylem policy check`.
   */
  decide(question: UserTarget, extra: readonly string[] = []): PolicyDecision {
    const query = this.#buildQuery(question, extra);
    const decision = evaluatePolicy(this.#source.rules.policy, query);
    const closing = decision.allowed || decision.requestable ? this.findReservation(query) : undefined;
    const [upstream] = closing?.reservedFor ?? [];
    if (closing === undefined || upstream === undefined) return decision;
    const cause = formatReservation(formatTarget(upstream), query.user, closing.name, upstream.host);
    const reason = `${formatTarget(query)} leads to the same server as ${formatTarget(upstream)}, and ${cause}`;
    return { allowed: false, rule: closing.name, reservedFor: upstream.host, recordedBy: undefined, reason };
  }

  /** Returns those of the users whom `decide` allows. It decides once for users who match the same rules. */
  listAllowed(users: readonly string[], target: Omit<UserTarget, 'user'>): readonly AllowedUser[] {
    const keys = classifyUsers(this.#source.rules.policy, this.#source.rules.groups, target.leaf);
    const decisions = new Map<string | undefined, PolicyDecision>();
    return users.flatMap((user) => {
      const decision = decisions.getOrInsertComputed(keys.get(user), () => this.decide({ ...target, user }));
      return decision.allowed ? { user, restrictedBy: decision.recordedBy ?? decision.sealedBy } : [];
    });
  }

  /** Returns a rule that closes the target to the user, because it is another name for the upstream of an app. */
  findReservation(query: PolicyQuery): Rule | undefined {
    if (query.app !== undefined) return undefined;
    const rules = listRestrictingRules(this.#source.rules.policy, query);
    return findReservation(() => listAgentOffers(this.#mirror, query.leaf), rules, query);
  }

  /** Evaluates a browser's request to an app. Rules that name the upstream's host in another way are left to the agent. */
  decideApp(question: UserTarget): Grant | GrantDenial {
    const request = { ...this.#buildQuery(question), aliases: [], isRecorded: false, isSealed: false };
    return evaluateGrant(this.#source.rules.policy, request, request.nowMs);
  }

  /** Evaluates a dial as if it were recorded and sealed, and lists the accounts and roles that may be delegated. */
  decideDelegation(
    question: UserTarget,
    delegation?: Delegation,
  ): (Grant & { readonly privileges: readonly string[] }) | GrantDenial {
    const policy = { ...this.#source.rules.policy, userLogins: this.#source.rules.userLogins };
    const request = { ...this.#buildQuery(question), aliases: [], isRecorded: true, isSealed: true, delegation };
    const grant = evaluateGrant(policy, request, request.nowMs);
    if (grant.kind === 'denied') return grant;
    const rules = grant.rules.filter(({ forbidsDelegation }) => !forbidsDelegation);
    return {
      ...grant,
      privileges: listPrivileges(policy, request, { ...grant, rules }).flatMap(({ name }) => name ?? []),
    };
  }

  /**
   * Whether the user must get a ticket because a rule may restrict the user on that server. Otherwise, the user can get
   * an SSH certificate that the target accepts directly.
   */
  needsTicket(question: UserTarget): boolean {
    const [ports, site] = [findReportedPorts(this.#mirror, question), findSiteFacts(this.#mirror, question)];
    return needsTicket(this.#source.rules.policy, this.#buildQuery(question), ports, site);
  }

  /** Returns the name of a rule that requires a sealed lane for the dial, if there is one. */
  sealRuleFor(question: UserTarget): string | undefined {
    return findSealRule(this.#source.rules.policy, this.#buildQuery(question))?.name;
  }

  /** Returns the SSH login names that the policy allows. `extra` has the same meaning as in `decide`. */
  loginsFor(question: UserTarget, extra: readonly string[] = []): readonly string[] {
    return allowedSshLogins(
      this.#source.rules.policy,
      this.#buildQuery(question, extra),
      this.#source.user(question.user)?.logins,
    );
  }

  databaseRolesFor(question: UserTarget, extra: readonly string[] = []): readonly GrantedRole[] {
    return allowedDatabaseRoles(this.#source.rules.policy, this.#buildQuery(question, extra));
  }

  /** Returns the rule under which the user could request a login to the target, as `account` if that is given. */
  findRequestableLogin(
    question: UserTarget,
    account: string | undefined,
    extra: readonly string[] = [],
  ): RequestableRule | undefined {
    const { logins } = this.#source.user(question.user) ?? {};
    return findRequestableLogin(this.#source.rules.policy, this.#buildQuery(question, extra), account, logins);
  }

  /** Returns the logins from `loginsFor` that the user lacks on another SSH port of the same node. */
  portBoundLoginsFor(question: UserTarget): readonly string[] {
    const reported = findReportedPorts(this.#mirror, question);
    return listPortBoundLogins(
      this.#source.rules.policy,
      this.#buildQuery(question),
      reported,
      this.#source.user(question.user)?.logins,
    );
  }

  /**
   * Returns the earliest expiry among the SSH login names that the user has on the target, or Infinity if none expires.
   */
  findFirstLoginExpiry(question: UserTarget): number {
    return Math.min(...listLoginExpiries(this.#source.rules.policy, this.#buildQuery(question)).values());
  }

  /**
   * Returns the expiry of each login from `loginsFor` in Unix milliseconds, or Infinity for a login that does not
   * expire.
   */
  findLoginExpiries(question: UserTarget, extra: readonly string[] = []): readonly number[] {
    const { policy } = this.#source.rules;
    const [query, own] = [this.#buildQuery(question, extra), this.#source.user(question.user)?.logins];
    return allowedSshLogins(policy, query, own).map((login) => findLoginExpiry(policy, query, login, own));
  }

  /** Returns a function that lists the policy subjects who may be granted a given account on the machine. */
  findAccountHolders({ leaf, node }: Pick<PolicyQuery, 'leaf' | 'node'>): (login: string) => readonly Subject[] {
    const { policy, groups } = this.#source.rules;
    const site = findSiteFacts(this.#mirror, { leaf, node });
    const isListedNode = parseAddressLabel(node) === undefined || site.nodes.includes(node);
    const machine = { leaf, node, isListedNode, nowMs: Date.now() };
    return (login) => listAccountHolders(policy, groups, machine, site, login);
  }

  isDatabase(target: Pick<PolicyQuery, 'leaf' | 'node'>): boolean {
    return this.findDatabasePort(target) !== undefined;
  }

  findDatabasePort(target: Pick<PolicyQuery, 'leaf' | 'node'>): number | undefined {
    return findDatabasePort(this.#mirror, target);
  }

  /** Reports whether the target is a node rather than a host in a network. */
  isNode(target: Pick<PolicyQuery, 'leaf' | 'node'>): boolean {
    if (target.node.includes('.')) return false;
    return !isAddressInGrantedSubnet(this.#source.rules.policy, target) || this.isAddressListedAsNode(target);
  }

  /** Reports whether a name that looks like an address, such as `10-1-0-5`, is the name of an agent's node. */
  isAddressListedAsNode(target: Pick<PolicyQuery, 'leaf' | 'node'>): boolean {
    return isAddressListedAsNode(this.#mirror, target);
  }

  #buildQuery(question: UserTarget, extra: readonly string[] = []): PolicyQuery {
    const groups = [...this.#source.getUserGroups(question.user), ...extra];
    const isListedNode = question.isListedNode ?? this.isNode(question);
    const isCluster = question.isCluster ?? findIsCluster(this.#mirror, question);
    const isDatabase = question.isDatabase ?? this.isDatabase(question);
    return { ...question, groups, isListedNode, isCluster, isDatabase, nowMs: this.#now() };
  }
}

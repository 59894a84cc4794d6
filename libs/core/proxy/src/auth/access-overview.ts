import {
  evaluatePolicy,
  findNetworkExpiry,
  findReservation,
  getRequestOfRule,
  isApprover,
  isRequestableRule,
  listAllowedNetworks,
  listExpiringPrivileges,
  listRequestablePorts,
  listRequestableRules,
  listRestrictingRules,
  listSharingDomains,
  matchesSubject,
  resolvePrincipals,
  findRequestableRules,
} from '@xylem/policy';
import type {
  AgentOffer,
  NetworkPorts,
  OfferedPorts,
  PolicyQuery,
  Policy,
  RequestablePort,
  RequestableRule,
} from '@xylem/policy';
import type { registry as wire } from '@xylem/wire/registry';
import type { DialAccessRequest } from './dial-access-request.ts';

interface PolicySource {
  policy(): Policy;
  /** Returns the groups of the user's record, without those that the policy defines. */
  groupsOf(user: string): readonly string[];
  questionOf(dial: DialAccessRequest): PolicyQuery;
}

/** Describes for listings and the web UI what a user has, what expires, and what the user may request. It permits nothing. */
export class AccessOverview {
  pendingRequests: readonly wire.PendingRequest[] = [];
  /** Returns what the registry has stored about a site's agents. It may be out of date. */
  listAgentOffers: (leaf: string) => readonly AgentOffer[] = () => [];
  readonly #source: PolicySource;

  constructor(source: PolicySource) {
    this.#source = source;
  }

  /** Whether the agent will refuse a dial because its target is another name for the closed upstream of an app. */
  isClosed(dial: DialAccessRequest): boolean {
    const rules = listRestrictingRules(this.#source.policy(), this.#source.questionOf(dial));
    return findReservation(() => this.listAgentOffers(dial.leaf), rules, dial) !== undefined;
  }

  /** Whether any rule lets the user request access. */
  mayRequestAny(user: string): boolean {
    return (
      listRequestableRules(this.#source.policy(), this.#source.questionOf({ user, leaf: '', node: '', port: 0 }))
        .length > 0
    );
  }

  /** Whether the policy lets the user reach a node, request access, approve a request, or share a port. */
  hasMoreThanApps(user: string): boolean {
    const groups = this.#source.groupsOf(user);
    const policy = this.#source.policy();
    if (listSharingDomains(policy, user, groups, []).length > 0) return true;
    const principals = resolvePrincipals(policy, user, groups);
    return policy.rules.some((rule) => {
      const isOwn = rule.effect === 'allow' && rule.subjects.some((each) => matchesSubject(each, principals));
      if (isRequestableRule(rule)) return isOwn || isApprover(policy, rule, user, groups);
      return isOwn && rule.apps === undefined;
    });
  }

  /** Returns the number of requests that wait for the user's approval, or undefined if there are none. */
  countWaitingRequests(user: string): number | undefined {
    const others = this.pendingRequests.filter((request) => request.user !== user);
    if (others.length === 0) return undefined;
    const groups = this.#source.groupsOf(user);
    const own = this.#source
      .policy()
      .rules.filter((rule) => isRequestableRule(rule) && isApprover(this.#source.policy(), rule, user, groups));
    const names = new Set(own.map(({ name }) => name));
    return others.filter(({ rules }) => rules.every((name) => names.has(name))).length || undefined;
  }

  /** Whether any of the user's rules or approved requests has an expiry time. */
  hasExpiringRules(user: string): boolean {
    const principals = resolvePrincipals(this.#source.policy(), user, this.#source.groupsOf(user));
    return this.#source
      .policy()
      .rules.some(
        ({ untilMs, subjects }) => untilMs !== undefined && subjects.some((each) => matchesSubject(each, principals)),
      );
  }

  /** Returns the end time of each of the user's approved requests, by request ID. */
  listApprovedRequests(user: string): ReadonlyMap<string, number> {
    const ends = new Map<string, number>();
    for (const rule of this.#source.policy().rules) {
      const [request, { untilMs = 0, subjects }] = [getRequestOfRule(rule), rule];
      const isOwn = subjects.some((subject) => subject.kind === 'user' && subject.user === user);
      if (request !== undefined && isOwn && untilMs > Math.max(Date.now(), ends.get(request) ?? 0))
        ends.set(request, untilMs);
    }
    return ends;
  }

  /** Returns the ports of a node on which an approved access request would give the user additional access. */
  requestablePorts(node: Omit<DialAccessRequest, 'port'>, offered: OfferedPorts): readonly RequestablePort[] {
    const found = listRequestablePorts(this.#source.policy(), this.#source.questionOf({ ...node, port: 0 }), offered);
    return found.filter(({ port }) => !this.isClosed({ ...node, port }));
  }

  /** Returns an app rule under which the user may request the app, unless the app is already allowed or is denied. */
  findRequestableAppRule(dial: DialAccessRequest): RequestableRule | undefined {
    const query = this.#source.questionOf(dial);
    const rule = findRequestableRules(this.#source.policy(), query).find(({ apps }) => apps !== undefined);
    return rule && evaluatePolicy(this.#source.policy(), query).requestable ? rule : undefined;
  }

  expiringPrivileges(node: Omit<DialAccessRequest, 'port'>, offered: OfferedPorts): ReadonlyMap<string, number> {
    return listExpiringPrivileges(this.#source.policy(), this.#source.questionOf({ ...node, port: 0 }), offered);
  }

  findNetworkExpiry(user: string, leaf: string, network: NetworkPorts): number | undefined {
    return findNetworkExpiry(
      this.#source.policy(),
      this.#source.questionOf({ user, leaf, node: '', port: 0 }),
      network,
    );
  }

  /** Narrows the networks that a leaf cluster offers to the parts that the user may dial. */
  allowedNetworks(user: string, leaf: string, offered: readonly NetworkPorts[]): readonly NetworkPorts[] {
    return listAllowedNetworks(
      this.#source.policy(),
      this.#source.questionOf({ user, leaf, node: '', port: 0 }),
      offered,
    );
  }
}

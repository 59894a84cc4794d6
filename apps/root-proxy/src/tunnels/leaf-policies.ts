import { readsRuleRequirements, RULE_REQUIREMENTS } from '@xylem/policy';
import { RegistryService } from '@xylem/wire/registry';
import type { registry } from '@xylem/wire/registry';
import type { LeafFilter } from '../auth/leaf-policy-changes.ts';
import { RevocationListSource } from '../auth/revocation-list.ts';
import { StatementCache } from '../auth/statement-cache.ts';
import type { RegistryChannel } from '../registry/registry-channel.ts';
import { PolicySender, predates } from './policy-sender.ts';
import type { ListEncodings } from './policy-sender.ts';
import type { Tunnel } from './tunnel.ts';

/**
 * Suffix of the cache key for the policy variant that older agents read. Unambiguous, because leaf names contain no
 * spaces.
 */
const LEGACY = ' legacy';
/**
 * How long a new tunnel waits for a policy that is being renewed. Must be shorter than the time for which the agent
 * lets a dial wait for a policy.
 */
const RENEWAL_WAIT_MS = 500;

/** Keeps every connected agent supplied with the signed policy of its leaf cluster, in a form that it can read. */
export class LeafPolicyFeed {
  readonly #statements: StatementCache;
  readonly #revocations: RevocationListSource;
  readonly #readers = new Map<string, Map<Tunnel, PolicySender>>();

  constructor(link: Pick<RegistryChannel, 'unary'>, onProblem: (leaf: string, detail: string) => void) {
    this.#revocations = new RevocationListSource(link, (list) => this.#broadcast(list));
    const toRequest = (key: string): registry.GetLeafPolicyRequest => ({
      leaf: leafOf(key),
      capabilities: key.endsWith(LEGACY) ? undefined : { names: [RULE_REQUIREMENTS] },
      isFirst: this.#statements.get(key) === undefined,
    });
    this.#statements = new StatementCache({
      fetchStatement: (key, deadlineMs) => link.unary(RegistryService.getLeafPolicy, toRequest(key), deadlineMs),
      fetchBatch: async (keys, deadlineMs) =>
        (await link.unary(RegistryService.getLeafPolicies, { requests: keys.map(toRequest) }, deadlineMs)).responses,
      renewed: (key, statement) => {
        for (const sender of this.#readers.get(key)?.values() ?? []) this.#offer(sender, statement);
      },
      onProblem: (key, detail) => onProblem(leafOf(key), detail),
    });
  }

  /**
   * Sends the current policy and every later one on a new tunnel. If the cached policy is due for renewal, waits up to
   * RENEWAL_WAIT_MS for the new one, because a restarted agent uses the first policy that it receives to decide which
   * connections to take over.
   */
  add(tunnel: Tunnel): void {
    const key = keyOf(tunnel);
    const sender = new PolicySender(tunnel);
    const readers = this.#readers.getOrInsert(key, new Map()).set(tunnel, sender);
    if (readers.size === 1) this.#statements.keep(key, true);
    const statement = this.#statements.get(key);
    const { isFetching, statement: list } = this.#revocations;
    const lacksRevocations =
      isFetching ||
      (!sender.readsUpdates && list !== undefined && (statement === undefined || predates(statement, list)));
    if (lacksRevocations) this.#statements.renew(key);
    if (statement === undefined) return;
    const sendCached = (): void => {
      if (readers.has(tunnel) && !sender.hasSentPolicy) this.#offer(sender, this.#statements.get(key));
    };
    if (this.#statements.isDue(key)) setTimeout(sendCached, RENEWAL_WAIT_MS).unref();
    else sendCached();
  }

  /**
   * Sends the cached policy to a metered agent, which receives no renewals while it is idle. Does not query a registry.
   */
  catchUp(tunnel: Tunnel, isRequested: boolean): void {
    if (tunnel.hello.metered !== true) return;
    const key = keyOf(tunnel);
    const sender = this.#readers.get(key)?.get(tunnel);
    if (sender?.hasSentPolicy !== true || !sender.readsUpdates) return;
    if (isRequested) sender.markRequested();
    this.#offer(sender, this.#statements.get(key));
  }

  #offer(sender: PolicySender, statement: string | undefined): void {
    if (statement !== undefined && sender.needs(statement)) sender.sendPolicy(statement, this.#revocations.statement);
  }

  /**
   * Distributes new revocations. Agents that support revocation lists share one signed list; older agents get a new
   * policy.
   */
  revocationsChanged(): void {
    this.#revocations.refresh();
    this.#statements.renewAll((key) =>
      [...(this.#readers.get(key)?.values() ?? [])].some(({ readsUpdates }) => !readsUpdates),
    );
  }

  #broadcast(list: string | undefined): void {
    // If no revocation list could be fetched, renew the policies. They contain the revocations too, and their renewal
    // is retried until a registry responds.
    if (list === undefined) return this.#statements.renewAll();
    const encodings: ListEncodings = new Map();
    for (const readers of this.#readers.values())
      for (const sender of readers.values()) sender.sendRevocations(list, encodings);
  }

  remove(tunnel: Tunnel): void {
    const key = keyOf(tunnel);
    const readers = this.#readers.get(key);
    readers?.delete(tunnel);
    if (readers?.size !== 0) return;
    this.#readers.delete(key);
    this.#statements.keep(key, false);
  }

  /** Requests all missing policies. Call it when a registry becomes reachable. */
  fill(): void {
    this.#statements.fill();
  }

  renewAll(isAffected: LeafFilter): void {
    this.#statements.renewAll((key) => isAffected(leafOf(key)));
  }

  /** Returns the time until the earliest expiry among the policies in use, assuming no further renewals. */
  validForMs(): number {
    return this.#statements.validForMs();
  }

  close(): void {
    this.#statements.close();
  }
}

function keyOf({ hello }: Tunnel): string {
  return readsRuleRequirements(hello.capabilities) ? hello.leaf : `${hello.leaf}${LEGACY}`;
}

function leafOf(key: string): string {
  return key.replace(LEGACY, '');
}

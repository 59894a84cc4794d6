import { readsRuleRequirements, RULE_REQUIREMENTS } from '@xylem/policy';
import { RegistryService } from '@xylem/wire/registry';
import type { LeafFilter } from '../auth/leaf-policy-changes.ts';
import { StatementCache } from '../auth/statement-cache.ts';
import type { RegistryChannel } from '../registry/link.ts';
import type { Tunnel } from './tunnel.ts';

/** Follows the leaf cluster's name in the cache key of a policy for older agents. Names contain no space. */
const LEGACY = ' legacy';
/** How long a new tunnel waits for a policy that is being renewed. It is shorter than a dial's wait at the agent. */
const RENEWAL_WAIT_MS = 500;

/** Keeps every connected agent supplied with the signed policy of its leaf cluster, in a form that it can read. */
export class LeafPolicyFeed {
  readonly #statements: StatementCache;
  readonly #readers = new Map<string, Set<Tunnel>>();

  constructor(link: Pick<RegistryChannel, 'unary'>, onProblem: (leaf: string, detail: string) => void) {
    this.#statements = new StatementCache({
      fetchStatement: (key, deadlineMs) => {
        const capabilities = key.endsWith(LEGACY) ? undefined : { names: [RULE_REQUIREMENTS] };
        return link.unary(RegistryService.getLeafPolicy, { leaf: leafOf(key), capabilities }, deadlineMs);
      },
      renewed: (key, statement) => {
        for (const tunnel of this.#readers.get(key) ?? []) tunnel.send({ $case: 'leafPolicy', value: { statement } });
      },
      onProblem: (key, detail) => onProblem(leafOf(key), detail),
    });
  }

  /**
   * Sends a new tunnel the current policy and every later one. A cached policy that is due for renewal is only a fallback,
   * because a restarted agent decides by its first policy which connections to take over.
   */
  add(tunnel: Tunnel): void {
    const key = keyOf(tunnel);
    const readers = this.#readers.get(key) ?? new Set();
    this.#readers.set(key, readers.add(tunnel));
    if (readers.size === 1) this.#statements.keep(key, true);
    const statement = this.#statements.get(key);
    if (statement === undefined) return;
    const sendCached = (): void => {
      if (readers.has(tunnel) && this.#statements.get(key) === statement)
        tunnel.send({ $case: 'leafPolicy', value: { statement } });
    };
    if (this.#statements.isDue(key)) setTimeout(sendCached, RENEWAL_WAIT_MS).unref();
    else sendCached();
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

  /** Returns the time until the first policy in use expires, assuming no further renewals. */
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

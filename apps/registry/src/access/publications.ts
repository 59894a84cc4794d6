import { parseHostName, placeText, denialText, isAt, mayPublish, placesFor } from '@xylem/trust/policy';
import type { DialQuestion, Place } from '@xylem/trust/policy';
import type { PublishAnswer, PublishWish } from '@xylem/trust/tokens';
import { addressOf, isUdp, parsePort, portName, parseTarget } from '@xylem/base';
import { AuthorityError } from '../state/request-error.ts';
import type { PolicyInForce, PublishedBy } from './active-policy.ts';
import type { Users } from './users.ts';

export interface PublicationParts {
  readonly users: Pick<Users, 'changePublished'>;
  readonly inForce: PolicyInForce;
  /** Host names of the web UI, starting with the root cluster's own. Empty if none is configured. */
  readonly hosts: readonly string[];
}

/**
 * Manages the services that users expose publicly, on the ports and host names that the policy allows them.
 * Every method rejects with an AuthorityError.
 */
export class Publications {
  readonly #parts: PublicationParts;

  constructor(parts: PublicationParts) {
    this.#parts = parts;
  }

  async answer(user: string, wish: PublishWish): Promise<PublishAnswer> {
    const { hosts, inForce } = this.#parts;
    const at = 'to' in wish ? await this.#publish(user, wish.at, wish.to) : '';
    if ('remove' in wish) await this.#remove(user, wish.remove);
    const all = [...inForce.rules.published.values()];
    const shown = inForce.isAdmin(user) ? all : all.filter((one) => one.user === user);
    return {
      root: hosts[0] ?? '',
      at,
      published: shown.map((one) => ({ at: one.at, to: addressOf(one), user: one.user })),
    };
  }

  /** Returns the publication at a port or host name, or undefined if there is none or the policy now denies it. */
  at(place: string): PublishedBy | undefined {
    const { rules } = this.#parts.inForce;
    const one = rules.published.get(place);
    return one && mayPublish(rules.policy, this.#questionOf(one.user, one), parsePort(place) ?? place)
      ? one
      : undefined;
  }

  async #publish(user: string, wanted: string, to: string): Promise<string> {
    const parsed = parseTarget(to);
    if (!parsed.ok) throw new AuthorityError('invalid', parsed.problem);
    const { leaf, node, port } = parsed.target;
    if (port === 0) throw new AuthorityError('invalid', `a port is required, for example ${node}.${leaf}:80`);
    const places = this.#placesFor(this.#questionOf(user, parsed.target));
    const at = wanted === '' ? this.#free(places, port) : canonicalPlace(wanted);
    this.#check(user, at, places, port);
    const published = { at, leaf, node, port, sinceMs: Date.now() };
    await this.#parts.users.changePublished(user, `user/${user}`, at, (own) => [
      ...own.filter((one) => one.at !== at),
      published,
    ]);
    await this.#parts.inForce.until((rules) => rules.published.get(at)?.sinceMs === published.sinceMs);
    return at;
  }

  async #remove(user: string, place: string): Promise<void> {
    const at = canonicalPlace(place);
    const { users, inForce } = this.#parts;
    const one = inForce.rules.published.get(at);
    if (one === undefined || (one.user !== user && !inForce.isAdmin(user)))
      throw new AuthorityError('invalid', `you have not published anything at ${at}; see: xylem publish ls`);
    await users.changePublished(one.user, `user/${user}`, at, (own) => own.filter((each) => each.at !== at));
    await inForce.until((rules) => rules.published.get(at)?.sinceMs !== one.sinceMs);
  }

  #questionOf(user: string, { leaf, node, port }: Pick<DialQuestion, 'leaf' | 'node' | 'port'>): DialQuestion {
    return { user, groups: this.#parts.inForce.groupsOf(user), leaf, node, port };
  }

  #placesFor(question: DialQuestion): readonly Place[] {
    const { inForce } = this.#parts;
    const places = placesFor(inForce.rules.policy, question);
    if (places.length > 0) return places;
    const decision = inForce.decide(question);
    if (!decision.allowed) throw new AuthorityError('denied', denialText(decision, question));
    const remedy = `an administrator can add "publish: [20000-20099]" to rule ${decision.rule} of the policy`;
    throw new AuthorityError(
      'denied',
      `the policy allows you to connect to ${addressOf(question)} but not to publish it; ${remedy}`,
    );
  }

  /** Returns the lowest allowed port that is not in use. */
  #free(places: readonly Place[], port: number): string {
    const { published } = this.#parts.inForce.rules;
    for (const place of places) {
      if (typeof place === 'string' || isUdp(place.from) !== isUdp(port)) continue;
      for (let at = place.from; at <= place.to; at += 1) {
        const name = String(portName(at));
        if (!published.has(name)) return name;
      }
    }
    throw new AuthorityError('denied', `no free port is available; the policy allows publishing at ${textOf(places)}`);
  }

  #check(user: string, at: string, places: readonly Place[], port: number): void {
    const { policy, published } = this.#parts.inForce.rules;
    const wanted = parsePort(at);
    // Validate the host name, because it is added to the shared browser certificate.
    const name = parseHostName(at);
    if (wanted === undefined && !name.ok) throw new AuthorityError('invalid', name.why);
    if (this.#parts.hosts.includes(at)) throw new AuthorityError('exists', `${at} is reserved for the Xylem web UI`);
    if (isUdp(wanted ?? 0) !== isUdp(port))
      throw new AuthorityError(
        'invalid',
        `protocol mismatch: ${at} and port ${portName(port)} must both be TCP or both be UDP`,
      );
    if (!places.some((place) => isAt(place, wanted ?? at)))
      throw new AuthorityError('denied', `the policy does not allow publishing at ${at}; allowed: ${textOf(places)}`);
    const holder = published.get(at)?.user ?? (policy.apps?.has(at) === true ? 'an app in the policy' : user);
    if (holder !== user)
      throw new AuthorityError('exists', `${at} is taken by ${holder}; choose another port or host name`);
  }
}

function textOf(places: readonly Place[]): string {
  return places.map(placeText).join(', ');
}

/** Normalizes a port or host name. Publications are keyed by it, so `80` and `80/tcp` must give the same key. */
function canonicalPlace(place: string): string {
  const port = parsePort(place);
  return port === undefined ? place.toLowerCase() : String(portName(port));
}

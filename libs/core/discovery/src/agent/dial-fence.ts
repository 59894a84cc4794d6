/** The incarnation and fencing token that a root proxy sends with a dial. */
export interface FenceMark {
  /** Zero if the root proxy process has not registered. */
  readonly incarnation: bigint;
  /** Zero if the claim is provisional. */
  readonly token: bigint;
}

/** Sequence number that orders a tunnel's handshake relative to incarnation changes. */
export type FenceSequence = number;

interface Known {
  readonly mark: FenceMark;
  /** Sequence number at which the incarnation was first seen. */
  readonly since: FenceSequence;
}

/**
 * Rejects dials from an old incarnation of a root proxy or under an old claim (guarantee S3). It stores the highest
 * mark that each root proxy has reported, ordered by incarnation and then by token.
 *
 * Token zero is a provisional claim and is never rejected, so dials keep working while no registry is reachable.
 *
 * Incarnation zero is an unregistered process, which can be ordered only by the time of its handshake. Its dials are
 * accepted until a process with the same name reports an incarnation higher than any that was known at the handshake. A
 * root proxy that restarts during a registry outage can therefore serve dials (guarantee L5). A root proxy that was
 * paused before it registered, and has since been replaced, cannot.
 */
export class DialFence {
  readonly #greatest = new Map<string, Known>();
  #order: FenceSequence = 0;

  /** Registers a new tunnel. Pass the result to `check` for each dial on that tunnel. */
  admit(proxy: string, incarnation: bigint): FenceSequence {
    this.raise(proxy, { incarnation, token: 0n });
    this.#order += 1;
    return this.#order;
  }

  /** Raises the fence to a mark that the root proxy reported. */
  raise(proxy: string, mark: FenceMark): void {
    const known = this.#greatest.get(proxy);
    if (known === undefined || mark.incarnation > known.mark.incarnation) {
      this.#order += 1;
      this.#greatest.set(proxy, { mark, since: this.#order });
    } else if (mark.incarnation === known.mark.incarnation && mark.token > known.mark.token) {
      this.#greatest.set(proxy, { mark, since: known.since });
    }
  }

  /** Returns an error message if the dial is stale. Otherwise raises the fence to `mark` and returns undefined. */
  check(proxy: string, mark: FenceMark, sequence: FenceSequence): string | undefined {
    const known = this.#greatest.get(proxy);
    const stale = known === undefined ? undefined : whyStale(mark, known, sequence);
    if (known !== undefined && stale !== undefined)
      return `${stale} of root proxy ${proxy} is stale; it was superseded by ${seen(mark, known)}`;
    this.raise(proxy, mark);
    return undefined;
  }

  /** Removes all root proxies except the given ones, which bounds memory as root proxies are replaced. */
  keepOnly(proxies: ReadonlySet<string>): void {
    for (const proxy of this.#greatest.keys()) if (!proxies.has(proxy)) this.#greatest.delete(proxy);
  }
}

function whyStale(mark: FenceMark, known: Known, sequence: FenceSequence): string | undefined {
  const { incarnation, token } = known.mark;
  if (mark.incarnation === 0n) {
    return incarnation > 0n && known.since > sequence ? 'an unregistered instance' : undefined;
  }
  if (mark.incarnation < incarnation) return `registration ${mark.incarnation}`;
  if (mark.incarnation > incarnation || mark.token === 0n || mark.token >= token) return undefined;
  return `fencing token ${mark.token}`;
}

function seen(mark: FenceMark, known: Known): string {
  return String(mark.incarnation === known.mark.incarnation ? known.mark.token : known.mark.incarnation);
}

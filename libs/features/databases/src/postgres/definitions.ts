/** Tracks what the names of prepared statements or portals mean, while the server may still refuse a definition. */

const MAX_NAMES = 10_000;

export interface Definition<Value = unknown> {
  /** Undefined closes the name. */
  readonly value: Value | undefined;
  /** How many Sync messages came before it. */
  readonly batch: number;
  /** How many requests came before it. */
  readonly sequence: number;
  state: 'pending' | 'accepted' | 'refused';
  /** What the name means if the server refuses this definition. */
  previous: Definition<Value> | undefined;
}

/** A use of a name. SQL may have replaced a definition whose sequence number is below `reliableFrom`. */
export interface Reference<Value> {
  readonly latest: Definition<Value> | undefined;
  readonly reliableFrom: number;
}

export class Definitions<Value> {
  readonly #latest = new Map<string, Definition<Value>>();
  /** The last request in which SQL removed a name, and the last such request after which SQL defined one. */
  #removedIn = -1;
  #reliableFrom = -1;
  #announcedIn = -1;

  define(name: string, value: Value | undefined, batch: number, sequence: number): Definition<Value> {
    const definition: Definition<Value> = {
      value,
      batch,
      sequence,
      state: 'pending',
      previous: this.#latest.get(name),
    };
    this.#touch(name, definition);
    if (this.#latest.size > MAX_NAMES) this.#latest.delete(this.#latest.keys().next().value ?? '');
    return definition;
  }

  /** @param firstUnanswered The sequence number of the oldest request that awaits its reply. */
  find(name: string, firstUnanswered: number): Reference<Value> {
    const latest = this.#latest.get(name);
    if (latest === undefined || name === '') return { latest, reliableFrom: -1 };
    this.#touch(name, latest);
    return { latest, reliableFrom: this.#announcedIn >= firstUnanswered ? this.#announcedIn : this.#reliableFrom };
  }

  /** Notes a request that looks like PREPARE or DECLARE. A pipeline can use the name before the reply confirms it. */
  announceSqlDefinition(sequence: number): void {
    this.#announcedIn = sequence;
  }

  /** Notes a DEALLOCATE or CLOSE statement. The server's reply does not say which name it removed. */
  noteSqlRemoval(sequence: number): void {
    this.#removedIn = sequence;
  }

  /** Notes a PREPARE or DECLARE statement, which may have reused a removed name. */
  noteSqlDefinition(): void {
    this.#reliableFrom = this.#removedIn;
  }

  /** Names are removed in order of last use, because SQL can drop them unseen. */
  #touch(name: string, definition: Definition<Value>): void {
    if (this.#latest.size > MAX_NAMES / 2) this.#latest.delete(name);
    this.#latest.set(name, definition);
  }
}

export function settle(definition: Definition | undefined, state: 'accepted' | 'refused'): void {
  if (definition === undefined) return;
  definition.state = state;
  definition.previous = state === 'accepted' ? undefined : skipRefused(definition.previous);
}

/**
 * Returns what a name means for a message of `batch`. A pending definition of the same batch is certain, because the
 * server skips the rest of a batch after refusing one.
 */
export function resolve<Value>(
  { latest, reliableFrom }: Reference<Value>,
  batch: number,
): Value | 'uncertain' | undefined {
  let definition = latest;
  while (definition?.state === 'refused' && definition.batch !== batch) definition = definition.previous;
  if (definition === undefined || definition.sequence < reliableFrom) return undefined;
  return definition.state === 'pending' && definition.batch !== batch ? 'uncertain' : definition.value;
}

function skipRefused<Value>(latest: Definition<Value> | undefined): Definition<Value> | undefined {
  let definition = latest;
  while (definition?.state === 'refused') definition = definition.previous;
  return definition;
}

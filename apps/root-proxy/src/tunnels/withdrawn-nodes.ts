import { now } from '@xylem/proxy/clock';

type Nodes = readonly { readonly name: string }[];

/** For this long after a node or its agent has left, dials wait for its return. */
export const RETURN_MS = 5_000;

/** The nodes that an agent has just stopped offering, such as a container that is being replaced. */
export class WithdrawnNodes {
  readonly #leftAt = new Map<string, number>();

  note(before: Nodes, after: Nodes): void {
    for (const name of this.#leftAt.keys()) if (!this.has(name)) this.#leftAt.delete(name);
    for (const { name } of before) this.#leftAt.set(name, now());
    for (const { name } of after) this.#leftAt.delete(name);
  }

  has(name: string): boolean {
    return now() - (this.#leftAt.get(name) ?? -Infinity) < RETURN_MS;
  }
}

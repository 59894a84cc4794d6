/**
 * Tells a machine's absence from an outage of the server, which looks the same from here. A machine's silence counts
 * only while a witness is connected: any machine that is at least as far from the server.
 */
import type { RegistryRunner } from '@xylem/discovery';
import { INVENTORY_PREFIX, inventoryKey } from '@xylem/pki';
import { decodeInventoryEntry } from '../inventory/inventory.ts';
import type { StoreMirror } from '../../store/mirror.ts';

/** A witness can look connected for 35 s after its network has failed, so a shorter silence proves nothing. */
const MIN_WITNESSED_MS = 60_000;
/** A machine that has been silent for this long is gone, even without a witness. */
const MAX_UNWITNESSED_MS = 7 * 24 * 3_600_000;
/** The distance of a public address. See AgentPresence. */
const FARTHEST = 2;

/** Reads `presence.distance` from an inventory entry. Decoding the entries of a whole fleet would take seconds. */
function readDistance(text = ''): number {
  return Number(/"distance":(\d)/.exec(text)?.[1] ?? 0);
}

export class Absences {
  readonly #mirror: Pick<StoreMirror, 'decode' | 'get' | 'range'>;
  readonly #replica: Pick<RegistryRunner, 'claimsOf'>;
  /** By identity. */
  #witnessedMs = new Map<string, number>();

  constructor(mirror: Pick<StoreMirror, 'decode' | 'get' | 'range'>, replica: Pick<RegistryRunner, 'claimsOf'>) {
    this.#mirror = mirror;
    this.#replica = replica;
  }

  /** Adds time to the absences of the offline identities, and forgets all others. */
  advance(offline: readonly string[], elapsedMs: number): void {
    const farthest = offline.length === 0 ? -1 : this.#findFarthestWitness();
    this.#witnessedMs = new Map(
      offline.map((identity) => {
        const isWitnessed = readDistance(this.#mirror.get(inventoryKey(identity))) <= farthest;
        return [identity, (this.#witnessedMs.get(identity) ?? 0) + (isWitnessed ? elapsedMs : 0)];
      }),
    );
  }

  /** Reports whether a machine that has been offline for `offlineMs` has been so for `limitMs` through its own fault. */
  exceeds(identity: string, offlineMs: number, limitMs: number): boolean {
    if (offlineMs <= limitMs) return false;
    if (this.#read(inventoryKey(identity))?.presence?.wasStopped === true) return true;
    return (
      offlineMs > MAX_UNWITNESSED_MS || (this.#witnessedMs.get(identity) ?? 0) > Math.max(limitMs, MIN_WITNESSED_MS)
    );
  }

  /** Returns the greatest distance of a connected machine, or -1 if there is none. */
  #findFarthestWitness(): number {
    let farthest = -1;
    for (const { key, value } of this.#mirror.range(INVENTORY_PREFIX)) {
      // Decode only the entries that could raise the result.
      if (readDistance(value) <= farthest) continue;
      if (this.#replica.claimsOf(key.split('/').at(-3) ?? '') === 0) continue;
      const { detail, presence } = this.#read(key) ?? {};
      if (detail === '' && presence?.isMetered !== true) farthest = Math.max(farthest, presence?.distance ?? 0);
      if (farthest === FARTHEST) break;
    }
    return farthest;
  }

  #read(key: string): ReturnType<typeof decodeInventoryEntry> {
    return this.#mirror.decode(key, decodeInventoryEntry);
  }
}

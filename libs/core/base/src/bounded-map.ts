import { LRUCache } from 'lru-cache';

/** A map that evicts the least recently used entry. Unlike the option `max`, a size reserves no memory in advance. */
export class BoundedMap<Key extends NonNullable<unknown>, Value extends NonNullable<unknown>> extends LRUCache<
  Key,
  Value
> {
  constructor(limit: number) {
    super({ maxSize: limit, sizeCalculation: () => 1 });
  }
}

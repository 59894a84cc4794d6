import { LRUCache } from 'lru-cache';

/** A map that evicts the least recently used entry. Unlike the option `max`, a size reserves no memory in advance. */
export class BoundedMap<Key extends NonNullable<unknown>, Value extends NonNullable<unknown>> extends LRUCache<
  Key,
  Value
> {
  /** @param weigh How much of the limit a value takes. By default, the limit counts entries. */
  constructor(limit: number, weigh: (value: Value) => number = () => 1) {
    super({ maxSize: limit, sizeCalculation: weigh });
  }
}

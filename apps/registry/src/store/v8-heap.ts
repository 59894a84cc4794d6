import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import type { RegistrySettings } from '../config.ts';

/** The heap that Node chooses in the Helm chart's 512 MiB. */
const CHART_HEAP_BYTES = 256 * 2 ** 20;

/** Raises a limit that fits the Helm chart's memory by the whole number of times that this process has that memory. */
export function scaleToHeap(limit: number, heapBytes = getHeapStatistics().heap_size_limit): number {
  return limit * Math.max(1, Math.floor(heapBytes / CHART_HEAP_BYTES));
}

/**
 * Keeps V8's young generation at its present size, because parsing a large policy would grow it by more than 100 MiB.
 * This applies to a registry with the embedded store, which usually shares a small machine with a root proxy. A
 * registry on etcd may serve a large fleet, so it keeps the default, which favours speed.
 */
export function tuneHeapForStore({ store }: Pick<RegistrySettings, 'store'>): void {
  if (store.kind === 'embedded') setFlagsFromString('--semi-space-growth-factor=1');
}

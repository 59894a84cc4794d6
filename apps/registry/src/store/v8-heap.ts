import { setFlagsFromString } from 'node:v8';
import type { RegistrySettings } from '../config.ts';

/**
 * Keeps V8's young generation at its present size, because parsing a large policy would grow it by more than 100 MiB.
 * This applies to a registry with the embedded store, which usually shares a small machine with a root proxy. A
 * registry on etcd may serve a large fleet, so it keeps the default, which favours speed.
 */
export function tuneHeapForStore({ store }: Pick<RegistrySettings, 'store'>): void {
  if (store.kind === 'embedded') setFlagsFromString('--semi-space-growth-factor=1');
}

import { embeddedStorePath } from '@xylem/harness';
import type { Rig } from '@xylem/harness';
import { fillEmbeddedStore } from '@xylem/testkit/sized-deployment';
import type { StoredRecord } from '@xylem/testkit/sized-deployment';

/** Adds records to the embedded store of a registry that has run before, and is stopped. */
export function fillStore(rig: Rig, added: readonly StoredRecord[]): Promise<void> {
  return fillEmbeddedStore(embeddedStorePath(rig.directory), added);
}

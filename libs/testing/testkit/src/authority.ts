import { TRUST_KEY, activeRoot, decodeTrust, planNewDeployment, createInitialTrust } from '@xylem/pki';
import type { NewRoot } from '@xylem/pki';
import { openEmbeddedStore, openEtcdStore } from '@xylem/store';
import type { EtcdTls, RecordStore } from '@xylem/store';

/** An open store, the data directory of an embedded store, or etcd endpoints. */
export type StoreLocation =
  | RecordStore
  | { readonly dataDir: string }
  | { readonly endpoints: readonly string[]; readonly tls?: EtcdTls | undefined };

/** Creates a new deployment whose CA is `root`. The store must not have a CA yet. */
export async function seedRootCa(location: StoreLocation, root: NewRoot): Promise<void> {
  await readOrCreateTrust(location, root);
}

/** Returns the store's signing root CA, or undefined if no registry has initialised the store. */
export async function readRootCa(location: StoreLocation): Promise<NewRoot | undefined> {
  const text = await readOrCreateTrust(location);
  const trust = text === undefined ? undefined : decodeTrust(text);
  return trust === undefined ? undefined : activeRoot(trust);
}

/** Reads the store's CA record. If there is none, creates it from `initialRoot`. */
async function readOrCreateTrust(location: StoreLocation, initialRoot?: NewRoot): Promise<string | undefined> {
  const isOpen = 'connect' in location;
  const store = isOpen ? location : 'dataDir' in location ? openEmbeddedStore(location) : openEtcdStore(location);
  const options = { watched: { start: '/', end: '0' }, now: () => performance.now(), onNotification: () => undefined };
  const client = store.connect(options);
  const success = initialRoot === undefined ? [] : planNewDeployment(createInitialTrust(initialRoot));
  const compares = [{ key: TRUST_KEY, target: 'create', equals: 0n }] as const;
  const failure = [{ type: 'get', key: TRUST_KEY }] as const;
  const outcome = await client.run({ type: 'txn', compares, success, failure }, 10_000);
  client.close();
  if (!isOpen) store.close();
  if (outcome.status !== 'done' || outcome.result.type !== 'txn')
    throw new Error(`cannot read the CA record from the store: ${outcome.status}`);
  return outcome.result.steps[0]?.value;
}

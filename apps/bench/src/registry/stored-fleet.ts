/** Writes the records of a fleet into etcd, as if its machines had joined, connected and renewed. */
import { hash } from 'node:crypto';
import { CertificateIssuer, createCsr, generatePrivateKey, identityKey, inventoryKey } from '@xylem/pki';
import type { KeyWithCsr } from '@xylem/pki';
import { DOMAIN } from '@xylem/harness';
import { FORMAT_KEY, STORE_FORMAT, openEtcdStore } from '@xylem/store';
import { readRootCa } from '@xylem/testkit/authority';

/** A machine with a real certificate. It alternates between two keys, which all such machines share. */
export interface RenewingMachine {
  readonly address: string;
  certificate: string;
  generation: number;
  /** The key of the certificate, and the key of the next one. */
  keys: readonly [KeyWithCsr, KeyWithCsr];
}

/** etcd must be started with this `--max-txn-ops`. */
export const RECORDS_PER_TRANSACTION = 1_000;
const RENEWING_MACHINES = 200;
const ROOT = 'root.example.com:443';

/** Stores `count` machines, each in a site of its own, and returns some of them that can renew. */
export async function storeFleet(endpoint: string, count: number, ttlMs: number): Promise<RenewingMachine[]> {
  const root = await readRootCa({ endpoints: [endpoint] });
  if (root === undefined) throw new Error('the store has no CA');
  const issuer = new CertificateIssuer({ domain: DOMAIN, root });
  const keys = [createCsr(generatePrivateKey()), createCsr(generatePrivateKey())] as const;
  const store = openEtcdStore({ endpoints: [endpoint] });
  const client = store.connect({ watched: { start: '/', end: '0' }, now: () => 0, onNotification: () => undefined });
  const renewing: RenewingMachine[] = [];
  // Without the format stamp, the first registry would read every record to migrate the store.
  const records: (readonly [key: string, record: object | number])[] = [[FORMAT_KEY, STORE_FORMAT]];
  for (let index = 0; index < count; index += 1) {
    const [leaf, address] = [siteName(index), `10.${index >> 16}.${(index >> 8) & 255}.${index & 255}`];
    const issuedAtMs = Date.now() - Math.floor(((index / count) * ttlMs) / 2);
    let issued = { keyFingerprint: hash('sha256', leaf), issuedAtMs, notAfterMs: issuedAtMs + ttlMs };
    if (index % Math.ceil(count / RENEWING_MACHINES) === 0) {
      const signed = await issuer.sign({ kind: 'agent', leaf, agent: 'a1' }, keys[0].request, ttlMs);
      renewing.push({ address, certificate: signed.cert, generation: 2, keys });
      issued = signed;
    }
    const identity = `leaf/${leaf}/agent/a1`;
    const previousKey = hash('sha256', identity);
    const lineage = {
      sinceMs: issuedAtMs - ttlMs,
      isComplete: true,
      key: previousKey,
      cutAtMs: 0,
      isUnattended: false,
    };
    const dates = { issuedAtMs: issued.issuedAtMs, notAfterMs: issued.notAfterMs, latestExpiryMs: issued.notAfterMs };
    const holder = { identity, generation: 2, key: issued.keyFingerprint, previousKey, address, lineage };
    records.push(
      [identityKey(identity), { ...holder, ...dates, root: root.fingerprint, trust: 1, followsHandovers: true }],
      [inventoryKey(identity), describeMachine(leaf, address)],
    );
    if (records.length + 2 <= RECORDS_PER_TRANSACTION && index < count - 1) continue;
    const success = records
      .splice(0)
      .map(([key, record]) => ({ type: 'put', key, value: JSON.stringify(record), lease: 0n }) as const);
    const { status } = await client.run({ type: 'txn', compares: [], success, failure: [] }, 30_000);
    if (status !== 'done') throw new Error(`cannot store the fleet in etcd: ${status}`);
  }
  client.close();
  store.close();
  return renewing;
}

export function siteName(index: number): string {
  return `site-${index}`;
}

/** Returns the inventory entry of a connected machine that offers SSH and HTTPS. */
function describeMachine(leaf: string, address: string): object {
  const ports = [22, 443];
  const host = { node: 'host', dnsName: '', addresses: ['127-0-0-1'], isLocal: true, ports, hostPorts: ports };
  return {
    leaf,
    agent: 'a1',
    nodes: [{ name: 'host', ports, sshPorts: { ports: [22] } }],
    addresses: { hosts: [host], machineAddresses: [address.replaceAll('.', '-')], enforcesAppRules: true },
    root: { configured: ROOT, inUse: ROOT, known: [ROOT], learns: true, acceptedPort: 443 },
    presence: { distance: 0, isMetered: false, wasStopped: false },
    seenAtMs: Date.now(),
    proxy: 'p1',
    detail: '',
  };
}

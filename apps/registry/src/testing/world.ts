import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { CertificateIssuer, makeRoot, memoryTlsSource } from '@xylem/trust/pki';
import type { Identity, RootKey, TlsSource } from '@xylem/trust/pki';
import { startTelemetry } from '@xylem/service';
import type { Telemetry } from '@xylem/service';
import { openEmbeddedStore, openEtcdStore } from '@xylem/store';
import type { RecordStore } from '@xylem/store';
import { putRoot, startEtcd } from '@xylem/testkit';
import type { registry } from '@xylem/wire/registry';
import { start } from '../app.ts';
import type { RegistryOverrides, RunningRegistry } from '../app.ts';
import type { RegistrySettings } from '../config.ts';
import { ProxyClient } from './proxy-client.ts';

type Hello = registry.ProxyHello;

export interface TestRegistry extends RunningRegistry {
  /** Its log, line by line. */
  readonly lines: readonly string[];
}

const DOMAIN = 'xylem.internal';
const HOUR_MS = 3_600_000;

/** One certificate authority, what it has issued, and registries that all have its root. */
export class World {
  readonly #authority: CertificateIssuer;
  readonly #root: RootKey;
  readonly #proxies = new Map<string, Promise<TlsSource>>();

  constructor(root: RootKey) {
    this.#authority = new CertificateIssuer({ domain: DOMAIN, root });
    this.#root = root;
  }

  async tls(identity: Identity): Promise<TlsSource> {
    const issued = await this.#authority.issue(identity, HOUR_MS);
    return memoryTlsSource({ ca: issued.ca, cert: issued.cert, key: issued.key.reveal() });
  }

  /** A session of a root proxy at this registry, closed after the test. */
  async proxy(
    t: TestContext,
    registry: { readonly port: number },
    proxy: string,
    nonce: string,
    hello: Partial<Hello> = {},
  ): Promise<ProxyClient> {
    const client = await ProxyClient.open({
      port: registry.port,
      tls: await this.#proxyTls(proxy),
      proxy,
      nonce,
      hello,
    });
    t.after(() => client.kill());
    return client;
  }

  /** A session opened with somebody else's certificate. */
  async client(t: TestContext, registry: { readonly port: number }, identity: Identity): Promise<ProxyClient> {
    const client = await ProxyClient.open({
      port: registry.port,
      tls: await this.tls(identity),
      proxy: 'p1',
      nonce: 'one',
    });
    t.after(() => client.kill());
    return client;
  }

  async #proxyTls(proxy: string): Promise<TlsSource> {
    const known = this.#proxies.get(proxy) ?? this.tls({ kind: 'proxy', proxy });
    this.#proxies.set(proxy, known);
    return known;
  }

  /** A registry on free ports, killed after the test. */
  async registry(
    t: TestContext,
    id: string,
    store: RecordStore | StoreSettings,
    ports: RegistryOverrides = {},
  ): Promise<TestRegistry> {
    await putRoot(store, this.#root);
    return authorityRegistry(t, id, store, {}, ports);
  }
}

/** A registry that makes or has an authority of its own, on free ports; killed after the test. */
export async function authorityRegistry(
  t: TestContext,
  id: string,
  store: RecordStore | StoreSettings,
  change: Partial<RegistrySettings> = {},
  ports: RegistryOverrides = {},
): Promise<TestRegistry> {
  const lines: string[] = [];
  const dataDir = change.dataDir ?? (await folder(t));
  const { config, port } = chosen(store);
  const telemetry = await collect(id, lines);
  const running = await start({ ...settings(id, config), dataDir, ...change }, { telemetry, ...port, ...ports });
  t.after(async () => {
    await running.kill();
    if (process.env['XYLEM_TEST_LOGS'] !== undefined) process.stderr.write(lines.join(''));
  });
  return { ...running, lines };
}

function collect(id: string, lines: string[]): Promise<Telemetry> {
  return startTelemetry({
    service: 'registry',
    instance: id,
    version: 'test',
    logLevel: 'debug',
    logDestination: { write: (line) => void lines.push(line) },
  });
}

export async function makeWorld(): Promise<World> {
  return new World(await makeRoot(DOMAIN));
}

/** A folder that is removed after the test. */
export async function folder(t: TestContext): Promise<string> {
  const path = await mkdtemp(join(tmpdir(), 'xylem-registry-'));
  // A registry that is killed after this may still be writing its credentials there.
  t.after(() => rm(path, { recursive: true, force: true, maxRetries: 10 }));
  return path;
}

export async function etcdStore(t: TestContext): Promise<RecordStore> {
  const etcd = await startEtcd();
  t.after(() => etcd.dispose());
  return etcdAt(etcd.endpoint);
}

export function etcdAt(...endpoints: readonly string[]): RecordStore {
  return openEtcdStore({ endpoints });
}

/** Registries of one test share it, as those of a deployment share an etcd. */
export async function embedded(t: TestContext): Promise<RecordStore> {
  const store = openEmbeddedStore({ dataDir: await folder(t) });
  t.after(() => store.close());
  return store;
}

export type StoreSettings = RegistrySettings['store'];

/** Where the replicas of a test keep their records. */
export interface StoreKind {
  readonly name: string;
  open(t: TestContext): Promise<RecordStore>;
}

/** Every promise holds on both. */
export const STORES: readonly StoreKind[] = [
  { name: 'embedded store', open: embedded },
  { name: 'etcd', open: etcdStore },
];

/** A store that is open already takes the place of the configured one. */
function chosen(store: RecordStore | StoreSettings): {
  readonly config: StoreSettings;
  readonly port: Pick<RegistryOverrides, 'store'>;
} {
  if ('kind' in store) return { config: store, port: {} };
  return { config: { kind: 'embedded', dataDir: '/nowhere' }, port: { store } };
}

function settings(id: string, store: RegistrySettings['store']): RegistrySettings {
  return {
    domain: DOMAIN,
    ops: { listen: '127.0.0.1:0' },
    log: { level: 'debug' },
    audit: { required: false },
    telemetry: {},
    authority: { certificateTtlMs: HOUR_MS, userTtlMs: 12 * HOUR_MS, absenceMs: 720 * HOUR_MS },
    enrol: { listen: '127.0.0.1:0' },
    id,
    listen: '127.0.0.1:0',
    store,
    leaseTtlMs: 10_000,
    heartbeatIntervalMs: 2_500,
  };
}

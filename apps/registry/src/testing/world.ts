import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { CertificateIssuer, createRootCa, memoryTlsSource } from '@xylem/pki';
import type { Identity, RootKey, TlsSource } from '@xylem/pki';
import { startTelemetry } from '@xylem/service';
import type { Telemetry } from '@xylem/service';
import { openEmbeddedStore, openEtcdStore } from '@xylem/store';
import type { RecordStore } from '@xylem/store';
import { startEtcd } from '@xylem/testkit';
import { seedRootCa } from '@xylem/testkit/authority';
import type { registry } from '@xylem/wire/registry';
import { start } from '../app.ts';
import type { RegistryOverrides, RunningRegistry } from '../app.ts';
import type { RegistrySettings } from '../config.ts';
import { ProxyClient } from './proxy-client.ts';

type Hello = registry.ProxyHello;

export interface TestRegistry extends RunningRegistry {
  /** The registry's log lines. */
  readonly lines: readonly string[];
}

const DOMAIN = 'xylem.internal';
const HOUR_MS = 3_600_000;

/** A test fixture with one CA, which issues credentials and starts registries that share its root. */
export class RegistryFixture {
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

  /** Opens a root proxy session at the registry. It is closed after the test. */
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

  /** Opens a session with the certificate of a different identity. */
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
    return this.#proxies.getOrInsertComputed(proxy, () => this.tls({ kind: 'proxy', proxy }));
  }

  /** Starts a registry on free ports. It is killed after the test. */
  async registry(
    t: TestContext,
    id: string,
    store: RecordStore | StoreSettings,
    ports: RegistryOverrides = {},
  ): Promise<TestRegistry> {
    await seedRootCa(store, this.#root);
    return startRegistryWithCa(t, id, store, {}, ports);
  }
}

/** A hash at the real cost takes 250 ms of CPU time. */
const CHEAP_PASSWORDS = { N: 1_024, r: 8, p: 1 };

/** Starts a registry that creates or loads its own CA, on free ports. It is killed after the test. */
export async function startRegistryWithCa(
  t: TestContext,
  id: string,
  store: RecordStore | StoreSettings,
  change: Partial<RegistrySettings> = {},
  ports: RegistryOverrides = {},
): Promise<TestRegistry> {
  const lines: string[] = [];
  const dataDir = change.dataDir ?? (await createTempDir(t));
  const { config, port } = chosen(store);
  const telemetry = await collect(id, lines);
  const running = await start(
    { ...createTestSettings(id, config), dataDir, ...change },
    { telemetry, passwordCost: CHEAP_PASSWORDS, ...port, ...ports },
  );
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

export async function createRegistryFixture(): Promise<RegistryFixture> {
  return new RegistryFixture(await createRootCa(DOMAIN));
}

/** Creates a temporary directory that is removed after the test. */
export async function createTempDir(t: TestContext): Promise<string> {
  const path = await mkdtemp(join(tmpdir(), 'xylem-registry-'));
  // Retry, because a registry that has not been killed yet may still be writing credentials there.
  t.after(() => rm(path, { recursive: true, force: true, maxRetries: 10 }));
  return path;
}

export async function openTestEtcdStore(t: TestContext): Promise<RecordStore> {
  const etcd = await startEtcd();
  t.after(() => etcd.dispose());
  return connectToEtcd(etcd.endpoint);
}

export function connectToEtcd(...endpoints: readonly string[]): RecordStore {
  return openEtcdStore({ endpoints });
}

/** Opens an embedded store that a test's registries can share, as they would share etcd in production. */
export async function embedded(t: TestContext): Promise<RecordStore> {
  const store = openEmbeddedStore({ dataDir: await createTempDir(t) });
  t.after(() => store.close());
  return store;
}

export type StoreSettings = RegistrySettings['store'];

/** A store backend to run a test against. */
export interface StoreKind {
  readonly name: string;
  open(t: TestContext): Promise<RecordStore>;
}

/** The backends that every guarantee is tested against. */
export const STORES: readonly StoreKind[] = [
  { name: 'embedded store', open: embedded },
  { name: 'etcd', open: openTestEtcdStore },
];

/** Placeholder settings. Tests pass an open store, which overrides the configured one. */
function chosen(store: RecordStore | StoreSettings): {
  readonly config: StoreSettings;
  readonly port: Pick<RegistryOverrides, 'store'>;
} {
  if ('kind' in store) return { config: store, port: {} };
  return { config: { kind: 'embedded', dataDir: '/nowhere' }, port: { store } };
}

export function createTestSettings(id: string, store: RegistrySettings['store']): RegistrySettings {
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

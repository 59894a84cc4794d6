/** A registry with the embedded store, which can be restarted with other settings, and its administrator's client. */
import assert from 'node:assert/strict';
import { copyFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { GrpcChannel } from '@xylem/grpc';
import { DOMAIN, Service, serviceCommand, waitReady } from '@xylem/harness';
import type { Command, ServiceSpec } from '@xylem/harness';
import { freeAddress } from '@xylem/testkit';
import { fileTlsSource, parseFullJoinToken } from '@xylem/pki';
import { joinByToken } from '@xylem/api';
import type { JoinIdentity } from '@xylem/api';
import { AdminService, admin } from '@xylem/wire/admin';
import { stringify } from 'yaml';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';
import { LOOPBACK } from './nodes.ts';

/** The directory and environment that the services of one deployment share. */
export interface ServiceHome {
  readonly directory: string;
  readonly environment: NodeJS.ProcessEnv;
}

export interface LaunchOptions {
  readonly name: string;
  readonly app: 'registry' | 'root-proxy' | 'leaf-agent';
  readonly config: { readonly ops: { readonly listen: string } };
  /** A command that runs the service, such as `fakeClockWrapper`. */
  readonly wrapper?: readonly string[];
  readonly handoverSocket?: ServiceSpec['handoverSocket'];
  /** Replaces the `xylem` under test. */
  readonly xylem?: Command | undefined;
}

/** Starts a service, and adds it to `running` before it waits for the service to be ready. */
export async function launch(
  { directory, environment: env }: ServiceHome,
  running: Map<string, Service>,
  { name, app, config, wrapper = [], handoverSocket, xylem }: LaunchOptions,
): Promise<void> {
  const base = join(directory, name);
  const settings = { domain: DOMAIN, audit: { file: `${base}.audit` }, ...config };
  writeFileSync(`${base}.yaml`, stringify(settings), { mode: 0o600 });
  const [command = '', ...args] = [...wrapper, ...serviceCommand(app, `${base}.yaml`, xylem)];
  const service = new Service({ name, command, args, env, logFile: `${base}.log`, handoverSocket }, () => undefined);
  running.set(name, service);
  await waitReady(service, config.ops.listen);
}

/** Kills a service, as a crash would. */
export async function kill(running: Map<string, Service>, name: string): Promise<void> {
  const service = running.get(name);
  running.delete(name);
  service?.kill('SIGKILL');
  await service?.exited;
}

/** Makes one call with the certificate in an identity directory. Rejects with a StatusError. */
export async function withChannel<Result>(
  { directory, address, serverName }: { directory: string; address: string; serverName: string },
  call: (channel: GrpcChannel) => Promise<Result>,
): Promise<Result> {
  const [ca, cert, key] = [join(directory, 'ca.pem'), join(directory, 'cert.pem'), join(directory, 'key.pem')];
  const tls = fileTlsSource({ ca, cert, key });
  const channel = new GrpcChannel({ address, tls, serverName, timeoutMs: WAIT_MS });
  try {
    return await call(channel);
  } finally {
    channel.close();
    tls.close();
  }
}

export function toEnrolmentAddresses(address: string): readonly { readonly host: string; readonly port: number }[] {
  return [{ host: LOOPBACK, port: Number(address.split(':')[1]) }];
}

export class Registry {
  readonly addresses: { readonly listen: string; readonly enrol: string; readonly ops: string };
  /** When the registry last became ready, on the clock of `performance.now()`. */
  readyAt = 0;
  readonly #home: ServiceHome;
  readonly #running = new Map<string, Service>();

  private constructor(home: ServiceHome, addresses: Registry['addresses']) {
    this.#home = home;
    this.addresses = addresses;
  }

  static async create(home: ServiceHome): Promise<Registry> {
    return new Registry(home, { listen: await freeAddress(), enrol: await freeAddress(), ops: await freeAddress() });
  }

  get configFile(): string {
    return join(this.#home.directory, 'registry.yaml');
  }

  get adminDirectory(): string {
    return join(this.#home.directory, 'registry', 'admin');
  }

  /** The flags that make a `xylem` command run as the local administrator. */
  get adminFlags(): readonly string[] {
    return ['--admin-dir', this.adminDirectory, '--registry', this.addresses.listen];
  }

  /** The CA certificates, in PEM format. */
  get trust(): string {
    return readFileSync(join(this.adminDirectory, 'ca.pem'), 'utf8');
  }

  /** Starts the registry with additional configuration keys, after stopping it if it runs. */
  async start(keys: object, wrapper: readonly string[] = []): Promise<void> {
    await this.stop();
    const { listen, enrol, ops } = this.addresses;
    const store = { kind: 'embedded', dataDir: join(this.#home.directory, 'registry') };
    const config = { id: 'r1', listen, enrol: { listen: enrol }, ops: { listen: ops }, store, ...keys };
    await launch(this.#home, this.#running, { name: 'registry', app: 'registry', config, wrapper });
    this.readyAt = performance.now();
  }

  /** Stops the registry, and copies the files of its store. */
  async takeSnapshot(): Promise<void> {
    await this.stop();
    for (const file of this.#storeFiles) copyFileSync(file, `${file}.snapshot`);
  }

  /** Puts the snapshot back. The registry must be stopped. */
  rollBack(): void {
    for (const file of this.#storeFiles) copyFileSync(`${file}.snapshot`, file);
  }

  /** Checks that a registry with `stopAfterRollback` refuses changes. The registry must be stopped, and stays so. */
  async confirmRefusal(): Promise<void> {
    // It never becomes ready.
    const started = this.start({ stopAfterRollback: true }).catch(() => undefined);
    await eventually('the registry answers', () => this.call(AdminService.getHealth, {}), { retryErrors: true });
    await assert.rejects(this.call(AdminService.removeUser, { name: 'nobody' }), /xylem restore --accept-rollback/);
    await Promise.all([this.stop(), started]);
  }

  /** Changes the time of a user's last single sign-on in the store. The registry must be stopped. */
  backdateSignOn(user: string, atMs: number): void {
    using database = new DatabaseSync(join(this.#home.directory, 'registry', 'store.db'));
    const value = "CAST(json_replace(CAST(value AS TEXT), '$.external.confirmedAtMs', CAST(? AS INTEGER)) AS BLOB)";
    const update = database.prepare(`UPDATE writes SET value = ${value} WHERE CAST(key AS TEXT) LIKE ?`);
    assert.equal(update.run(atMs, `%/users/${user}`).changes, 1);
  }

  get #storeFiles(): readonly string[] {
    return ['store.db', 'store.db-wal'].map((name) => join(this.#home.directory, 'registry', name));
  }

  stop(): Promise<void> {
    return kill(this.#running, 'registry');
  }

  /** Calls a method as the local administrator. */
  call<Request, Response>(
    method: Parameters<typeof GrpcChannel.prototype.unary<Request, Response>>[0],
    request: NoInfer<Request>,
  ): Promise<Response> {
    return this.asAdministrator((channel) => channel.unary(method, request, WAIT_MS));
  }

  asAdministrator<Result>(call: (channel: GrpcChannel) => Promise<Result>): Promise<Result> {
    const route = { directory: this.adminDirectory, address: this.addresses.listen, serverName: `registry.${DOMAIN}` };
    return withChannel(route, call);
  }

  /** Gives an agent or root proxy an identity. A root proxy with a `leaf` is a site proxy. */
  async enrol(as: JoinIdentity, directory: string, leaf = ''): Promise<void> {
    const role = as.role === 'agent' ? admin.Role.ROLE_AGENT : admin.Role.ROLE_PROXY;
    const request = admin.AddTokenRequest.fromPartial({ leaf, ...as, role, ttlSeconds: 600 });
    const token = parseFullJoinToken((await this.call(AdminService.addToken, request)).token)?.token;
    if (token === undefined) throw new Error('the registry returned an invalid join token');
    await joinByToken({ directory, addresses: toEnrolmentAddresses(this.addresses.enrol), domain: DOMAIN, token, as });
  }
}

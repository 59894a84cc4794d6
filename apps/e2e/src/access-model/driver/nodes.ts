/** The servers behind the agents: two real SSH servers, PostgreSQL, and stand-ins that greet and echo. All are local. */
import { spawnSync } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { chmodSync, mkdtempSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { createServer as createHttpServer } from 'node:http';
import type { IncomingMessage, Server as HttpServer } from 'node:http';
import { createServer as createHttpsServer } from 'node:https';
import { createServer } from 'node:net';
import type { Server, Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Duplex } from 'node:stream';
import { freeAddress, programPath, startPostgresServer, startSshd } from '@xylem/testkit';
import type { PostgresServer, SshdProcess } from '@xylem/testkit';
import { createLoopbackCertificate } from '@xylem/pki';
import { WebSocketServer } from 'ws';
import type { WebSocket } from 'ws';
import * as z from 'zod';
import { IN_PLAIN_HEADERS } from '../oracle/steps.ts';
import { HOSTS, hostOf, serviceOf } from '../oracle/world.ts';
import type { Host, Service, Target } from '../oracle/world.ts';
import { TRACES_PATH, leaveTraces } from './browser-traces.ts';
import { Machine } from './machine.ts';

export const LOOPBACK = '127.0.0.1';
export const WEB_ADDRESS = '127.0.9.5';
export const DB_ADDRESS = '127.0.8.6';
export const SUBNET = '127.0.9.0/24';
/** With this query, a web server also says which one it is, and which path it got. */
export const WHERE = 'where';
const NODE_NAMES: Readonly<Record<Host, string>> = {
  web: 'web',
  db: 'db',
  address: '127-0-9-5',
  app: 'app',
  kubernetes: 'xylem-kubernetes',
  orders: 'orders',
};
/** The ports that users dial on a node, where they differ from those that the servers listen on. */
const NODE_PORTS: Readonly<Partial<Record<Service, number>>> = { ssh: 22, ssh2: 2_222, api: 443 };
/** The size of the sparse file whose download stands for an open file session. */
const ENDLESS_BYTES = 2 ** 36;

const assertedClaims = z.object({ sub: z.string(), groups: z.array(z.string()).default([]) });

const SALES_SCHEMA = `CREATE SCHEMA sales AUTHORIZATION writer CREATE TABLE customers (id int PRIMARY KEY);
  CREATE PROCEDURE leave_table() LANGUAGE plpgsql AS $$ BEGIN IF pg_has_role('writer', 'usage') THEN
    EXECUTE format('CREATE TABLE IF NOT EXISTS sales.%I (customer int REFERENCES sales.customers)', session_user);
  END IF; END $$`;

/** Whether the SSH servers can get Unix accounts of their own, which takes a private mount namespace. */
export function canCreateAccounts(): boolean {
  return process.getuid?.() === 0 && spawnSync('unshare', ['--mount', 'true']).status === 0;
}

export async function freePort(): Promise<number> {
  return Number((await freeAddress()).split(':')[1]);
}

export class Nodes {
  /** Holds the home directories of the Unix accounts, which must be able to enter it. */
  readonly directory = mkdtempSync(join(tmpdir(), 'xylem-model-nodes-'));
  readonly #ports: Readonly<Record<Service, number>>;
  readonly #sshds = new Map<Service, SshdProcess>();
  /** The open connections of the echo servers. */
  readonly echoes = new Set<Socket>();
  readonly #closers: (() => void)[] = [];
  /** The canary has a server of its own, or it would share the record rules of other nodes. */
  canaryPort = 0;
  #postgres: PostgresServer | undefined;
  #machine: Machine | undefined;

  private constructor(ports: Readonly<Record<Service, number>>) {
    this.#ports = ports;
  }

  static async create(): Promise<Nodes> {
    const [ssh, ssh2, echo] = [await freePort(), await freePort(), await freePort()];
    return new Nodes({
      ssh,
      ssh2,
      echo,
      http: await freePort(),
      udp: await freePort(),
      api: await freePort(),
      sql: 5_432,
    });
  }

  /** The port on which a service listens. */
  realPort(service: Service): number {
    return this.#ports[service];
  }

  nodePort(service: Service): number {
    return NODE_PORTS[service] ?? this.realPort(service);
  }

  /** Returns what a user dials, such as `web.berlin` and 22, and both as `text`. */
  locate(target: Target, isRespelled = false): { readonly name: string; readonly port: number; readonly text: string } {
    const [host, service] = [hostOf(target), serviceOf(target)];
    const canonical = `${NODE_NAMES[host]}.${HOSTS[host].site}`;
    const name = isRespelled ? `${canonical.toUpperCase()}.` : canonical;
    const port = host === 'address' ? this.realPort(service) : this.nodePort(service);
    return { name, port, text: `${name}:${port}${service === 'udp' ? '/udp' : ''}` };
  }

  get machine(): Machine {
    if (this.#machine === undefined) throw new Error('the nodes have not started');
    return this.#machine;
  }

  get endlessFile(): string {
    return join(this.directory, 'endless');
  }

  /** Returns the `TrustedUserCAKeys` file of an SSH server. */
  authoritiesFile(service: Service): string {
    return join(this.#sshds.get(service)?.directory ?? '', 'authorities');
  }

  async start(): Promise<void> {
    this.canaryPort = await freePort();
    await this.#listen(
      createServer((socket) => this.#serveEcho(socket)),
      this.canaryPort,
      LOOPBACK,
    );
    for (const address of [LOOPBACK, WEB_ADDRESS, DB_ADDRESS])
      await this.#listen(
        createServer((socket) => this.#serveEcho(socket)),
        'echo',
        address,
      );
    await this.#listen(serveApp('app:http'), 'http', LOOPBACK);
    await this.#listen(serveApp('web:http'), 'http', WEB_ADDRESS);
    await this.#startApiServer();
    const udp = createSocket('udp4');
    // The source port identifies the agent's flow.
    udp.on('message', (message, from) => udp.send(`${from.port} ${message.toString()}`, from.port, from.address));
    await once(udp.bind(this.realPort('udp'), WEB_ADDRESS), 'listening');
    this.#closers.push(() => udp.close());
    await this.#startSshds();
  }

  /** Starts PostgreSQL unless it is running, and returns its entry in an agent's `databases`. */
  async prepareDatabase(): Promise<object> {
    if (this.#postgres === undefined) {
      this.#postgres = await startPostgresServer();
      await this.#postgres.sql(SALES_SCHEMA);
      await this.#postgres.sql('CREATE DATABASE archive TEMPLATE shop', 'postgres');
    }
    const { socket, user, password } = this.#postgres;
    const passwordFile = join(this.directory, 'database-password');
    writeFileSync(passwordFile, password, { mode: 0o600 });
    // On loopback, the node would be one more name of the other nodes' host.
    return { name: 'orders', protocol: 'postgres', address: `unix:${socket}`, user, passwordFile, database: 'shop' };
  }

  /** Runs statements as the superuser of PostgreSQL. */
  async sql(statements: string, database: string): Promise<string> {
    return (await this.#postgres?.sql(statements, database)) ?? '';
  }

  #serveEcho(socket: Socket): void {
    this.echoes.add(socket.once('close', () => this.echoes.delete(socket)));
    echoOn(socket, 'hello ;');
  }

  async close(): Promise<void> {
    for (const close of this.#closers) close();
    for (const sshd of this.#sshds.values()) await sshd.dispose();
    this.#machine?.close();
    await this.#postgres?.stop();
    rmSync(this.directory, { recursive: true, force: true });
  }

  async #listen(server: Server, at: Service | number, address: string): Promise<void> {
    const sockets = new Set<Socket>();
    server.on('connection', (socket) => sockets.add(socket.once('close', () => sockets.delete(socket))));
    await once(server.listen(typeof at === 'number' ? at : this.realPort(at), address), 'listening');
    this.#closers.push(() => {
      server.close();
      for (const socket of sockets) socket.destroy();
    });
  }

  /** Starts a stand-in for the Kubernetes API server that greets with the impersonated user and groups. */
  async #startApiServer(): Promise<void> {
    const certificate = await createLoopbackCertificate();
    writeFileSync(join(this.directory, 'ca.crt'), certificate.cert);
    writeFileSync(join(this.directory, 'token'), 'the-token-of-the-agent');
    const identify = ({ headersDistinct: headers }: IncomingMessage): string =>
      `${headers['impersonate-user']?.join().replace('xylem:', '')} ${headers['impersonate-group']?.toSorted().join()}`;
    await this.#listen(serveHttp(createHttpsServer(certificate), identify), 'api', LOOPBACK);
  }

  /** Starts the SSH servers. Each existing account's shell only greets and echoes. */
  async #startSshds(): Promise<void> {
    const script = (name: string, body: string): string => {
      writeFileSync(join(this.directory, name), `#!/bin/sh\n${body}\n`, { mode: 0o755 });
      return join(this.directory, name);
    };
    chmodSync(this.directory, 0o755);
    writeFileSync(this.endlessFile, '');
    truncateSync(this.endlessFile, ENDLESS_BYTES);
    const shell = script('shell', 'printf "hello %s;" "$USER"; exec cat');
    this.#machine = await Machine.start(this.directory, shell);
    const sshd = programPath('sshd', 'openssh-server');
    const program = script('sshd', `exec ${this.#machine.wrapper.join(' ')} '${sshd}' "$@"`);
    // OpenSSH 9.8 and later would block the agent's address after a few refused logins.
    const hasPenalties = !spawnSync(sshd, ['-t', '-o', 'PerSourcePenalties=no']).stderr.includes('PerSourcePenalties');
    const settings = ['LoginGraceTime 0', 'MaxStartups 100', 'MaxAuthTries 20', 'PrintLastLog no', 'PrintMotd no'];
    for (const service of ['ssh', 'ssh2'] as const) {
      const listen = `ListenAddress ${WEB_ADDRESS}:${this.realPort(service)}`;
      const config = [listen, ...settings, ...(hasPenalties ? ['PerSourcePenalties no'] : [])];
      this.#sshds.set(service, await startSshd({ program, config }));
    }
  }
}

/** Headers and transcripts are read as Latin-1, so the greeting has each group's name percent-encoded in full. */
function identifyAppClient({ headers }: IncomingMessage): string {
  const { 'xylem-assertion': assertion, 'xylem-user': user, 'xylem-groups': groups, host } = headers;
  const format = (name: unknown, names: readonly string[]): string =>
    `${String(name)} in ${names.map(encodeURIComponent).sort().join()}`;
  const [, payload] = String(assertion).split('.');
  const claims =
    payload === undefined ? undefined : assertedClaims.parse(JSON.parse(Buffer.from(payload, 'base64url').toString()));
  const signed = claims === undefined ? 'a visitor' : format(claims.sub, claims.groups);
  if (user === undefined && groups === undefined) return `${signed} at ${host}`;
  const listed = Buffer.from(String(groups ?? ''), 'latin1').toString();
  const plain = format(user, listed.split(',').map(decodeURIComponent));
  return `${signed} at ${host}${plain === signed ? IN_PLAIN_HEADERS : `, but ${plain} in plain headers`}`;
}

function serveApp(target: Target): HttpServer {
  return serveHttp(createHttpServer(), (request) => {
    const [path, query] = (request.url ?? '').split('?');
    return `${query === WHERE ? `${target} got ${path} from ` : ''}${identifyAppClient(request)}`;
  });
}

function echoOn(socket: Duplex, greeting: string): void {
  socket.on('error', () => socket.destroy()).write(greeting);
  socket.pipe(socket);
}

/** Copies standard input, which is stream 0 of Kubernetes' protocol, to standard output, which is stream 1. */
function echoInPod(session: WebSocket, greeting: string): void {
  const print = (data: Buffer): void => session.send(Buffer.concat([Buffer.of(1), data]));
  session.on('error', () => session.terminate()).on('message', (message: Buffer) => print(message.subarray(1)));
  print(Buffer.from(greeting));
}

function serveHttp(server: HttpServer, identify: (request: IncomingMessage) => string): HttpServer {
  server.on('request', (request, response) => {
    response.setHeaders(new Headers({ 'X-Node': '1', 'Content-Type': 'text/plain', 'Cache-Control': 'max-age=3600' }));
    if (request.url?.startsWith(TRACES_PATH)) leaveTraces(request, response);
    else if (request.method === 'PUT') request.pipe(response).write(`hello ${identify(request)};`);
    else response.end(`hello ${identify(request)};`);
  });
  // The node ends neither a kept request nor a pooled connection.
  server.requestTimeout = server.keepAliveTimeout = 0;
  const pods = new WebSocketServer({ noServer: true });
  return server.on('upgrade', (request, socket, early) => {
    if (request.headers.upgrade === 'websocket')
      return pods.handleUpgrade(request, socket, early, (session) => echoInPod(session, `hello ${identify(request)};`));
    const head = 'HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: echo\r\nX-Node: 1\r\n\r\n';
    echoOn(socket, `${head}hello ${identify(request)};`);
  });
}

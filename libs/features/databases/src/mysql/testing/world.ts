import { hash } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import type { AddressInfo, Socket } from 'node:net';
import type { TestContext } from 'node:test';
import type { MysqlServer } from '@xylem/testkit';
import { createConnection } from 'mysql2/promise';
import type { Connection, ConnectionOptions } from 'mysql2/promise';
import { DatabaseError } from '../../types.ts';
import type { DatabaseServer, PersonalAccount } from '../../types.ts';
import { MysqlEngine } from '../engine.ts';
import { MemoryLog } from './memory-log.ts';

export interface WorldOptions extends Partial<DatabaseServer> {
  readonly account: PersonalAccount;
  readonly untilMs?: number;
}

/** An engine behind a loopback port, which admits one user to the database `shop`. */
export interface World {
  readonly engine: MysqlEngine;
  readonly account: PersonalAccount;
  readonly port: number;
  readonly log: MemoryLog;
  readonly changes: readonly string[];
  readonly connect: (options?: ConnectionOptions) => Promise<Connection>;
  /** Resolves when all sessions are over. */
  readonly revoke: () => Promise<unknown>;
}

export async function dial(port: number): Promise<Socket> {
  const socket = connect({ port, host: '127.0.0.1', noDelay: true });
  await once(socket, 'connect');
  return socket;
}

export async function startWorld(context: TestContext, server: MysqlServer, options: WorldOptions): Promise<World> {
  const { account, untilMs = Infinity } = options;
  const changes: string[] = [];
  const engine = new MysqlEngine({
    name: 'orders.berlin',
    connect: () => dial(server.port),
    tls: { verify: 'full', serverName: 'localhost', ca: [readFileSync(server.caFile, 'utf8')] },
    user: server.user,
    password: () => Promise.resolve(server.password),
    isFixedAccount: false,
    database: 'shop',
    derivePassword: (name) => hash('sha256', name, 'base64url'),
    onAccountChange: (change) => changes.push(change),
    ...options,
  });
  const log = new MemoryLog();
  const access = new AbortController();
  const sessions: Promise<unknown>[] = [];
  const admitted = { account, untilMs, statements: log, allowsDatabase: (name: string) => name === 'shop' };
  const admit = (user: string): Promise<typeof admitted> =>
    user === 'alice' ? Promise.resolve(admitted) : Promise.reject(new DatabaseError('denied', 'log in as alice'));
  const listener = createServer({ noDelay: true, allowHalfOpen: true }, (client) => {
    sessions.push(engine.serve(client, { user: account.user, admit, signal: access.signal }));
  });
  await once(listener.listen(0, '127.0.0.1'), 'listening');
  const { port } = listener.address() as AddressInfo;
  const revoke = (): Promise<unknown> => {
    access.abort(new DatabaseError('denied', 'access was revoked'));
    return Promise.all(sessions);
  };
  const clients: Connection[] = [];
  context.after(async () => {
    for (const client of clients) client.destroy();
    listener.close();
    await revoke();
    await engine.close();
  });
  const open = async (more?: ConnectionOptions): Promise<Connection> => {
    const client = await createConnection({
      host: '127.0.0.1',
      port,
      user: 'alice',
      rowsAsArray: true,
      connectTimeout: 60_000,
      ...more,
    });
    clients.push(client.on('error', () => undefined));
    return client;
  };
  return { engine, account, port, log, changes, connect: open, revoke };
}

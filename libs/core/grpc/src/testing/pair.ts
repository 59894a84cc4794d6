import type { TestContext } from 'node:test';
import type { GrpcChannelOptions, ServerFault, GrpcServerOptions } from '../types.ts';
import { GrpcChannel } from '../channel.ts';
import { GrpcServer } from '../server.ts';
import { makeAuthority, createRenewableSource } from './certificates.ts';
import type { RenewableSource, TestAuthority } from './certificates.ts';

export const SERVER_NAME = 'a.xylem.internal';
export const AGENT_URI = 'spiffe://xylem.internal/leaf/berlin/agent/one';

export interface GrpcFixture {
  readonly authority: TestAuthority;
  readonly serverTls: RenewableSource;
  readonly clientTls: RenewableSource;
}

/** A CA, and credentials of one server and one client. */
export async function createGrpcFixture(): Promise<GrpcFixture> {
  const authority = await makeAuthority();
  return {
    authority,
    serverTls: createRenewableSource(
      await authority.issue({ dns: [SERVER_NAME], uris: ['spiffe://xylem.internal/proxy/a'] }),
    ),
    clientTls: createRenewableSource(await authority.issue({ uris: [AGENT_URI] })),
  };
}

export interface ServerUnderTest {
  readonly server: GrpcServer;
  readonly port: number;
  readonly address: string;
  readonly faults: readonly ServerFault[];
  /** Resolves with the first fault. */
  readonly firstFault: Promise<ServerFault>;
}

/** Listens on loopback until the test ends. */
export async function startServer(t: TestContext, options: GrpcServerOptions): Promise<ServerUnderTest> {
  const faults: ServerFault[] = [];
  const firstFault = Promise.withResolvers<ServerFault>();
  const onError = (fault: ServerFault): void => {
    faults.push(fault);
    firstFault.resolve(fault);
  };
  const server = new GrpcServer({ ...options, onError });
  const port = await server.listen('127.0.0.1:0');
  t.after(() => server.close(0));
  return { server, port, address: `127.0.0.1:${port}`, faults, firstFault: firstFault.promise };
}

/** Returns a connected channel that is closed when the test ends. */
export async function connectTo(
  t: TestContext,
  world: GrpcFixture,
  options: Partial<GrpcChannelOptions> & Pick<GrpcChannelOptions, 'address'>,
): Promise<GrpcChannel> {
  const channel = new GrpcChannel({ tls: world.clientTls, serverName: SERVER_NAME, ...options });
  t.after(() => channel.close());
  await channel.connect();
  return channel;
}

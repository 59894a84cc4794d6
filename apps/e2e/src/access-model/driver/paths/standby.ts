/**
 * Idle connections of `xylem forward` that wait on a standby channel. The client reaches the root proxy through a relay,
 * which cuts all lanes and then lets no new one through once the standby channel is open.
 */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import type { AddressInfo, Socket } from 'node:net';
import { join } from 'node:path';
import { eventually } from '@xylem/testkit/eventually';
import type { Attempt } from '../../oracle/steps.ts';
import { Transcript, refused } from '../channel.ts';
import type { Observation } from '../channel.ts';
import type { ModelDeployment } from '../deployment.ts';
import { LOOPBACK } from '../nodes.ts';

/** A client opens a standby channel for more than 16 idle connections, and then resumes up to ten a second. */
const CONNECTIONS = 24;

class Relay {
  isBlocked = false;
  readonly #sockets = new Set<Socket>();
  readonly #server = createServer({ allowHalfOpen: true, noDelay: true });

  async listen(deployment: ModelDeployment): Promise<string> {
    this.#server.on('connection', (client) => {
      if (this.isBlocked) return void client.destroy();
      const root = deployment.connectToRoot().setNoDelay();
      this.#forward(client, root);
      this.#forward(root, client);
    });
    await once(this.#server.listen(0, LOOPBACK), 'listening');
    return `${LOOPBACK}:${(this.#server.address() as AddressInfo).port}`;
  }

  #forward(from: Socket, to: Socket): void {
    this.#sockets.add(from);
    from.on('error', () => to.destroy()).once('close', () => this.#sockets.delete(from));
    from.pipe(to);
  }

  cut(): void {
    for (const socket of this.#sockets) socket.destroy();
  }

  close(): void {
    this.#server.close();
    this.cut();
  }
}

/** Cuts the client's lanes, and resolves once the agent has audited a standby channel in their place. */
async function enterStandby({ directory }: ModelDeployment, relay: Relay): Promise<void> {
  const file = join(directory, 'berlin.audit');
  const start = readFileSync(file).length;
  const count = (pattern: RegExp): number => readFileSync(file).toString('utf8', start).match(pattern)?.length ?? 0;
  relay.cut();
  await eventually('a standby channel', () => count(/"connected".*"standby":true/g) > 0, { retryErrors: true });
  relay.isBlocked = true;
  if (count(/"detail":"resumed"/g) >= CONNECTIONS) throw new Error('every connection has left the standby channel');
}

export async function openStandby(deployment: ModelDeployment, { as = '', target }: Attempt): Promise<Observation> {
  const { programs, people, nodes } = deployment;
  const relay = new Relay();
  const flags = ['--root', await relay.listen(deployment), '--identity-dir', people.session(as).directory];
  const args = ['forward', nodes.locate(target).text, '--local-users', 'any', '--json', ...flags];
  const program = programs.start(programs.xylem, args);
  const members: { readonly socket: Socket; readonly transcript: Transcript }[] = [];
  const close = (): void => {
    for (const { socket } of members) socket.destroy();
    program.close();
    relay.close();
  };
  const earlier = new Set(nodes.echoes);
  const fill = async (): Promise<string | undefined> => {
    const [, port] = (await program.transcript.find(/127\.0\.0\.1:(\d+)\D/)) ?? [];
    if (port === undefined) return program.transcript.ending ?? '';
    while (members.length < CONNECTIONS) {
      const socket = connect(Number(port), LOOPBACK);
      const transcript = Transcript.of(socket);
      members.push({ socket, transcript });
      // A connection that has sent something does not count as idle until the agent has acknowledged it.
      if ((await transcript.find(/hello ;/)) === undefined) return transcript.ending ?? '';
    }
    await enterStandby(deployment, relay);
    return undefined;
  };
  const refusal = await fill().catch((error: unknown) => {
    close();
    throw error;
  });
  if (refusal !== undefined) {
    close();
    return refused(refusal);
  }
  const atNode = [...nodes.echoes].filter((socket) => !earlier.has(socket));
  const isOpen = async (): Promise<boolean> => {
    relay.isBlocked = false;
    const last = members.at(-1);
    if ((await last?.transcript.echoes((text) => void last.socket.write(text))) !== true) return false;
    await enterStandby(deployment, relay);
    return members.every(({ transcript }) => transcript.ending === undefined);
  };
  // A connection whose socket the agent has closed cannot be resumed, whatever the client tries.
  const hasEnded = (): boolean =>
    members.every(({ transcript }) => transcript.ending !== undefined) && atNode.every(({ destroyed }) => destroyed);
  return { kind: 'allowed', channel: { isOpen, hasEnded, close } };
}

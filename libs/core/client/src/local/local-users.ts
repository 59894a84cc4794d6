import type { Socket } from 'node:net';
import { LoopbackPeers } from '@xylem/platform';
import type { LoopbackPeer } from '@xylem/platform';
import { CommandError, STATUS } from '../terminal/exit.ts';
import { UNKNOWN, tcpOwner, udpOwners } from './socket-owner.ts';

/** `auto` is another name for `me`. */
export type LocalUsersMode = 'me' | 'any' | 'auto';

const ROOT = 0;
const ANY_ACCOUNT = 'let every local account act as you with --local-users any';

/** Parses `--local-users`. Throws a CommandError. */
export function readLocalUsers(text: string): LocalUsersMode {
  const mode = text.toLowerCase();
  if (mode !== 'me' && mode !== 'any' && mode !== 'auto')
    throw new CommandError(STATUS.usage, `invalid --local-users ${JSON.stringify(text)}: use me or any`);
  // A CLI of 0.8 would read a saved `auto` as a weaker check.
  return mode === 'auto' ? 'me' : mode;
}

/** Decides which local accounts may use a loopback port, and therefore connect as the logged-in user. */
export class LocalUsers {
  readonly #acceptsAny: boolean;
  /** Identifies peers on systems other than Linux. */
  readonly #peers = process.platform === 'linux' ? undefined : new LoopbackPeers();

  constructor(mode: LocalUsersMode) {
    this.#acceptsAny = mode === 'any';
  }

  /** Resolves with the reason to reject this connection, or undefined to accept it. */
  async checkConnection(socket: Socket): Promise<string | undefined> {
    if (this.#acceptsAny) return undefined;
    const remedy = `forward a socket file instead of the port, or ${ANY_ACCOUNT}`;
    if (this.#peers === undefined) return checkOwners([await tcpOwner(socket)], remedy);
    const { remoteAddress: address = '', remotePort: port = 0, localAddress = '', localPort = 0 } = socket;
    return checkPeer(this.#peers, { address, port, connectedTo: { address: localAddress, port: localPort } }, remedy);
  }

  /**
   * Like `checkConnection`, for the sender of a datagram. If several sockets share the UDP port, all must be allowed.
   */
  async checkSender(address: string, port: number): Promise<string | undefined> {
    if (this.#acceptsAny) return undefined;
    const remedy = `keep the sender's socket open, or ${ANY_ACCOUNT}`;
    if (this.#peers === undefined) return checkOwners(await udpOwners(address, port), remedy);
    return checkPeer(this.#peers, { address, port }, remedy);
  }
}

async function checkPeer(peers: LoopbackPeers, peer: LoopbackPeer, remedy: string): Promise<string | undefined> {
  if (await peers.isOwn(peer)) return undefined;
  return `it belongs to another account, or its account could not be identified; ${remedy}`;
}

/** @param remedy For a socket whose owner is unknown. */
function checkOwners(owners: readonly number[], remedy: string): string | undefined {
  const other = owners.find((uid) => uid !== ROOT && uid !== process.getuid?.());
  if (other === undefined) return undefined;
  if (other !== UNKNOWN)
    return `it belongs to another account (uid ${other}); run the program as yourself, or ${ANY_ACCOUNT}`;
  return `its account could not be identified, because its socket is already closed or is outside this system; ${remedy}`;
}

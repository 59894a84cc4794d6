/** Identifies the account that owns a loopback socket on macOS and Windows, with lsof, the Windows API or netstat. */
import { THIS_SYSTEM, windowsProgram } from './config.ts';
import type { OperatingSystem } from './config.ts';
import { createOwnSocketTest } from './windows-sockets.ts';
import type { OwnSocketTest } from './windows-sockets.ts';

/** The other end of a loopback connection, or the sender of a datagram. */
export interface LoopbackPeer {
  readonly address: string;
  readonly port: number;
  /** The listener's end of a TCP connection. Omitted for UDP. */
  readonly connectedTo?: { readonly address: string; readonly port: number };
}

/** One socket of this machine. Addresses have the form `127.0.0.1:80` or `[::1]:80`. */
interface ListedSocket {
  readonly protocol: string;
  readonly local: string;
  readonly remote: string;
  isOwn(): Promise<boolean>;
  account(): Promise<string | undefined>;
}

/** The column of `tasklist /v` that has the account, as `DOMAIN\name`. */
const ACCOUNT_COLUMN = 6;
/** netstat lists a closed socket with the process ID 0. */
const PROCESS_ID = /^[1-9]\d*$/;

/** Checks whether loopback sockets belong to this process's account. */
export class LoopbackPeers {
  readonly #system: OperatingSystem;
  readonly #ownUid: number | undefined;
  readonly #isOwnSocket: OwnSocketTest | undefined;
  #ownAccount: string | undefined;
  #running: Promise<unknown> = Promise.resolve();
  #queued: Promise<readonly ListedSocket[]> | undefined;

  constructor(system = THIS_SYSTEM, ownUid = process.getuid?.()) {
    this.#system = system;
    this.#ownUid = ownUid;
    this.#isOwnSocket = system.platform === 'win32' ? createOwnSocketTest(system) : undefined;
  }

  /**
   * Resolves with true only if the socket was found and belongs to this account. If several sockets could have sent a
   * datagram, all must belong to it. Never rejects.
   */
  async isOwn(peer: LoopbackPeer): Promise<boolean> {
    if (this.#isOwnSocket?.(peer, peer.connectedTo) === true) return true;
    const verdicts = await Promise.all((await this.#find(peer)).map((socket) => socket.isOwn()));
    return verdicts.length > 0 && verdicts.every(Boolean);
  }

  /** Resolves with the socket owner's uid or `DOMAIN\name`, if unambiguous. Only an administrator sees every account. */
  async accountOf(peer: LoopbackPeer): Promise<string | undefined> {
    const [first, ...others] = await Promise.all((await this.#find(peer)).map((socket) => socket.account()));
    return others.every((account) => account === first) ? first : undefined;
  }

  async #find({ address, port, connectedTo }: LoopbackPeer): Promise<readonly ListedSocket[]> {
    const own = formatEndpoint(address, port);
    const senders = [own, `*:${port}`, `0.0.0.0:${port}`, `[::]:${port}`];
    return (await this.#list()).filter(({ protocol, local, remote }) =>
      connectedTo === undefined
        ? protocol === 'UDP' && senders.includes(local)
        : protocol === 'TCP' && local === own && remote === formatEndpoint(connectedTo.address, connectedTo.port),
    );
  }

  /**
   * Returns a socket listing that was started after this call. Only one listing runs at a time, and all waiting callers
   * share the next listing.
   */
  #list(): Promise<readonly ListedSocket[]> {
    if (this.#queued !== undefined) return this.#queued;
    const listing = this.#running.then(() => {
      this.#queued = undefined;
      return this.#system.platform === 'win32' ? this.#listWithNetstat() : this.#listWithLsof();
    });
    this.#running = listing;
    this.#queued = listing;
    return listing;
  }

  /** Unless it runs as root, lsof lists only this account's processes, so the sockets of others are not found. */
  async #listWithLsof(): Promise<readonly ListedSocket[]> {
    const { stdout } = await this.#system.run('/usr/sbin/lsof', ['-nPw', '-iTCP', '-iUDP', '-F', 'uPn']);
    const sockets: ListedSocket[] = [];
    let [uid, protocol] = [Number.NaN, ''];
    // Each line is one field, whose first character gives its type. See "Output for other programs" in lsof(8).
    for (const line of stdout.split('\n')) {
      if (line.startsWith('p')) uid = Number.NaN;
      if (line.startsWith('u')) uid = Number(line.slice(1));
      if (line.startsWith('P')) protocol = line.slice(1);
      if (!line.startsWith('n')) continue;
      const [local = '', remote = ''] = line
        .slice(1)
        .replaceAll(/\[::(?:ffff:)?([\d.]{7,})\]/g, '$1')
        .split('->');
      const isOwn = uid === this.#ownUid;
      const account = Promise.resolve(Number.isNaN(uid) ? undefined : String(uid));
      sockets.push({ protocol, local, remote, isOwn: () => Promise.resolve(isOwn), account: () => account });
    }
    return sockets;
  }

  async #listWithNetstat(): Promise<readonly ListedSocket[]> {
    const { stdout } = await this.#system.run(windowsProgram('netstat', this.#system), ['-ano']);
    // Cache ownership for this listing only, because Windows reuses process IDs.
    const verdicts = new Map<string, Promise<boolean>>();
    return stdout.split('\n').map((line) => {
      const [protocol = '', local = '', remote = '', ...rest] = line.trim().split(/\s+/);
      const pid = rest.at(-1) ?? '';
      const isOwn = (): Promise<boolean> => verdicts.getOrInsertComputed(pid, () => this.#isOwnProcess(pid));
      return { protocol, local, remote, isOwn, account: () => this.#readAccount(pid) };
    });
  }

  async #isOwnProcess(pid: string): Promise<boolean> {
    if (!PROCESS_ID.test(pid)) return false;
    this.#ownAccount ??= await this.#readAccount(String(process.pid));
    return this.#ownAccount !== undefined && (await this.#readAccount(pid)) === this.#ownAccount;
  }

  /** Returns undefined for a process that has exited, or whose account this user may not see. */
  async #readAccount(pid: string): Promise<string | undefined> {
    if (!PROCESS_ID.test(pid)) return undefined;
    const args = ['/v', '/fo', 'csv', '/nh', '/fi', `PID eq ${pid}`];
    const { stdout } = await this.#system.run(windowsProgram('tasklist', this.#system), args);
    const columns = stdout.trim().split('","');
    return columns[1] === pid && columns[ACCOUNT_COLUMN]?.includes('\\') === true ? columns[ACCOUNT_COLUMN] : undefined;
  }
}

function formatEndpoint(address: string, port: number): string {
  return address.includes(':') ? `[${address}]:${port}` : `${address}:${port}`;
}

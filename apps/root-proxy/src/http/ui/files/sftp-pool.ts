import { messageOf } from '@xylem/base';
import type { Target } from '@xylem/base';
import type { FilesLogin } from '@xylem/web';
import { LoginNameRequiredError } from '../../../ssh/node-ssh.ts';
import type { NodeLogin, NodeSshClient, NodeCredential } from '../../../ssh/node-ssh.ts';
import { scheduleLoginExpiry } from '../../../auth/cookies.ts';
import { RemoteFiles } from './remote-files.ts';
import type { UserPrincipal } from '../../../auth/principal.ts';
import { HttpStatusError } from '../../../net/http-error.ts';

interface Kept extends Pick<NodeLogin, 'login' | 'isRecorded'> {
  readonly files: RemoteFiles;
  /** Requests that are being answered. */
  uses: number;
  idle: NodeJS.Timeout | undefined;
}

/** So long a connection waits for the user's next click. */
const IDLE_MS = 10 * 60_000;
/** Each holds an SSH connection, and some megabytes while files move. */
const MAX_LOGINS = 500;
const MAX_LOGINS_OF_USER = 16;

/** Users who look at the files of nodes: one SSH connection for each user and node. */
export class SftpSessionPool {
  readonly #ssh: Pick<NodeSshClient, 'connect'>;
  /** By user and address. */
  readonly #kept = new Map<string, Kept>();

  constructor(ssh: Pick<NodeSshClient, 'connect'>) {
    this.#ssh = ssh;
  }

  /**
   * Rejects with Refused.
   *
   * @param wanted Name on the node; empty for the one that the policy gives.
   * @param proof Where the node takes no certificate. It is kept nowhere.
   */
  async logIn(principal: UserPrincipal, target: Target, wanted = '', proof?: NodeCredential): Promise<FilesLogin> {
    const key = keyOf(principal, target);
    const known = this.#kept.get(key);
    if (known !== undefined && proof === undefined && (wanted === '' || wanted === known.login))
      return { kind: 'open', login: known.login };
    this.#check(principal);
    const proofs = proof === undefined ? [] : [proof];
    let question: FilesLogin | undefined;
    try {
      const node = await this.#ssh.connect(target, principal, wanted, async (login, problem) => {
        question = { kind: 'login', login, problem };
        return proofs.shift();
      });
      const { login, isRecorded } = node;
      this.#keep(key, principal, { files: await RemoteFiles.open(node.client), login, isRecorded });
      return { kind: 'open', login };
    } catch (error) {
      if (error instanceof LoginNameRequiredError) return { kind: 'login', login: '', problem: '' };
      if (question !== undefined) return question;
      throw error instanceof HttpStatusError ? error : new HttpStatusError(409, messageOf(error));
    }
  }

  /** Does something with the files of a user who has logged in, or whom the node knows by certificate. Rejects with Refused. */
  async use(
    principal: UserPrincipal,
    target: Target,
    work: (open: Pick<Kept, 'files' | 'login' | 'isRecorded'>) => Promise<void>,
  ): Promise<void> {
    const key = keyOf(principal, target);
    if (!this.#kept.has(key)) await this.logIn(principal, target);
    const kept = this.#kept.get(key);
    if (kept === undefined) throw new HttpStatusError(409, `Log in to ${target.node}.${target.leaf} first.`);
    clearTimeout(kept.idle);
    kept.uses += 1;
    try {
      await work(kept);
    } finally {
      kept.uses -= 1;
      if (kept.uses === 0) this.#rest(kept);
    }
  }

  #check({ user }: UserPrincipal): void {
    const own = [...this.#kept.keys()].filter((key) => key.startsWith(`${user} `)).length;
    if (this.#kept.size >= MAX_LOGINS || own >= MAX_LOGINS_OF_USER)
      throw new HttpStatusError(429, 'The files of too many nodes are open. Try again in ten minutes.');
  }

  #keep(key: string, { notAfterMs }: UserPrincipal, open: Pick<Kept, 'files' | 'login' | 'isRecorded'>): void {
    this.#kept.get(key)?.files.close();
    const { files } = open;
    const kept: Kept = { ...open, uses: 0, idle: undefined };
    this.#kept.set(key, kept);
    const stop = scheduleLoginExpiry(notAfterMs, () => files.close());
    this.#rest(kept);
    void files.closed.then(() => {
      stop();
      clearTimeout(kept.idle);
      if (this.#kept.get(key) === kept) this.#kept.delete(key);
    });
  }

  #rest(kept: Kept): void {
    clearTimeout(kept.idle);
    kept.idle = setTimeout(() => kept.files.close(), IDLE_MS);
  }
}

function keyOf({ user }: UserPrincipal, { node, leaf, port }: Target): string {
  return `${user} ${node}.${leaf}:${port}`;
}

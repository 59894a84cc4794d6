/** The accounts and processes of the machine `web`: a mount namespace with its own /etc, for its SSH servers and agent. */
import { execFile, spawn } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { mkdirSync, readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { ACCOUNTS } from '../oracle/world.ts';
import { Transcript } from './channel.ts';

/** What the machine's owner sees of an account that Xylem has created. */
export interface UnixAccount {
  readonly login: string;
  readonly isLocked: boolean;
  readonly processes: readonly number[];
}

/** A lock ends every process of a user ID, so each machine takes its IDs from a range that nothing else uses. */
const FIRST_ID = 1_000_000_000;
const IDS_PER_MACHINE = 10;
/** Without the last three, creating and locking accounts would change this machine's logs and user services. */
const SET_UP = `mount -t tmpfs none "$1/etc" && cp -a /etc/. "$1/etc" && mount --bind "$1/etc" /etc || exit
  for each in /var/log /var/lib/systemd /run/systemd/system; do
    [ ! -d $each ] || mount -t tmpfs none "\${each%/system}" || exit
  done
  cp "$1/passwd" "$1/shadow" "$1/login.defs" /etc && cp "$1/useradd" /etc/default && echo ready && exec cat`;

export class Machine {
  /** Keeps the namespace until its standard input ends. */
  readonly #holder: ChildProcess;

  private constructor(holder: ChildProcess) {
    this.#holder = holder;
  }

  /** @param shell The shell of the accounts that exist from the start. */
  static async start(directory: string, shell: string): Promise<Machine> {
    const holder = spawn('unshare', ['--mount', 'sh', '-c', `read -r _; ${SET_UP}`, 'sh', directory]);
    const firstId = FIRST_ID + (holder.pid ?? 0) * IDS_PER_MACHINE;
    const accounts = ACCOUNTS.map((name, index) => {
      const id = name === 'root' ? 0 : 61_000 + index;
      return `${name}:*:${id}:${id}::${join(directory, name)}:${shell}\n`;
    });
    const [separation = ''] = /^sshd:.*\n/m.exec(readFileSync('/etc/passwd', 'utf8')) ?? [];
    const range = ['UID', 'GID'].map(
      (kind) => `${kind}_MIN ${firstId}\n${kind}_MAX ${firstId + IDS_PER_MACHINE - 1}\n`,
    );
    const files = {
      passwd: [...accounts, separation].join(''),
      shadow: ACCOUNTS.map((name) => `${name}:*:::::::\n`).join(''),
      'login.defs': `${range.join('')}SUB_UID_COUNT 0\nSUB_GID_COUNT 0\nUSERGROUPS_ENAB yes\n`,
      useradd: `HOME=${directory}/home\nLOG_INIT=no\n`,
    };
    for (const name of [...ACCOUNTS, 'etc', 'home']) mkdirSync(join(directory, name));
    for (const [name, text] of Object.entries(files)) writeFileSync(join(directory, name), text);
    const transcript = new Transcript();
    for (const stream of [holder.stdout, holder.stderr]) stream.on('data', (chunk: Buffer) => transcript.add(chunk));
    holder.once('close', () => transcript.end('')).stdin.write('\n');
    if ((await transcript.find(/ready/)) === undefined) throw new Error(`cannot set up /etc: ${transcript.text}`);
    return new Machine(holder);
  }

  /** The command that runs another one on the machine. */
  get wrapper(): readonly string[] {
    return ['nsenter', `--mount=/proc/${this.#holder.pid}/ns/mnt`];
  }

  /** A shell command that leaves a process behind for as long as the machine exists. */
  get lastingCommand(): string {
    return `setsid -f tail --pid=${this.#holder.pid} -f /dev/null <&- >/dev/null 2>&1`;
  }

  listCreatedAccounts(): readonly UnixAccount[] {
    const [passwd, shadow] = [this.#readTable('passwd'), this.#readTable('shadow')];
    return passwd.flatMap(([login = '', , id = '']) => {
      const [, password = '', , , , , , expiry] = shadow.find(([name]) => name === login) ?? [];
      const isLocked = password.startsWith('!') && expiry === '1';
      return Number(id) >= FIRST_ID ? { login, isLocked, processes: listProcesses(id) } : [];
    });
  }

  async deleteCreatedAccounts(only?: string): Promise<void> {
    for (const { login, processes } of this.listCreatedAccounts()) {
      if (login !== (only ?? login)) continue;
      const [program = '', ...args] = this.wrapper;
      const script = `kill -KILL ${processes.join(' ')}; userdel --force --remove ${login}`;
      await promisify(execFile)(program, [...args, 'sh', '-c', script]);
    }
  }

  close(): void {
    this.#holder.stdin?.end();
  }

  #readTable(name: string): readonly (readonly string[])[] {
    const text = readFileSync(join('/proc', String(this.#holder.pid), 'root', 'etc', name), 'utf8');
    return text.split('\n').map((line) => line.split(':'));
  }
}

function listProcesses(id: string): readonly number[] {
  return readdirSync('/proc').flatMap((pid) => {
    try {
      const status = readFileSync(`/proc/${Number(pid)}/status`, 'latin1');
      return status.includes(`\nUid:\t${id}\t`) && !status.includes('\nState:\tZ') ? Number(pid) : [];
    } catch {
      // It is not a process, or it has ended.
      return [];
    }
  });
}

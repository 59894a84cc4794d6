import { execFileSync, spawn } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { mkdtemp } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { WAIT_MS } from './deadlines.ts';
import { searchPath } from './host-tools.ts';
import { freeAddress } from './ports.ts';
import { guardChild, programPath, waitForExit } from './process.ts';

/** A real OpenSSH server on 127.0.0.1 that accepts only the current user. It exits with this process. */
export interface SshdProcess {
  /** Listening address, as host:port. */
  readonly address: string;
  /** Set with `hasSecondPort`. A node at this address does not share the record rules of one at the first. */
  readonly secondAddress: string;
  /** Directory of `authorities` (TrustedUserCAKeys) and `authorized_keys`. Both start empty and are read per login. */
  readonly directory: string;
  /** Restarts with a new host key, simulating a reinstalled server. */
  restartWithNewHostKey(): Promise<void>;
  dispose(): Promise<void>;
}

export interface SshdOptions {
  /** Absolute path of sshd. The default is the system's. */
  readonly program?: string;
  /** A command that runs sshd, such as nsenter. */
  readonly launcher?: readonly string[];
  /** sshd_config lines that override the defaults, such as `MaxAuthTries 2`. */
  readonly config?: readonly string[];
  readonly hasSecondPort?: boolean;
}

/** As root, an installed sshd requires a directory that its service creates on starting. An unpacked one does not. */
export function createPrivilegeSeparationDirectory(): void {
  if (process.getuid?.() === 0 && existsSync('/usr/sbin/sshd'))
    mkdirSync('/run/sshd', { recursive: true, mode: 0o755 });
}

/** Starts sshd. Rejects if it is not listening in time. */
export async function startSshd(options: SshdOptions = {}): Promise<SshdProcess> {
  createPrivilegeSeparationDirectory();
  const directory = await mkdtemp(join(tmpdir(), 'xylem-sshd-'));
  const sshd = new Sshd(
    directory,
    await freeAddress(),
    options.hasSecondPort === true ? await freeAddress() : '',
    options,
  );
  await sshd.restartWithNewHostKey();
  return sshd;
}

class Sshd implements SshdProcess {
  readonly address: string;
  readonly secondAddress: string;
  readonly directory: string;
  readonly #command: readonly string[];
  #child: ChildProcess | undefined;

  constructor(
    directory: string,
    address: string,
    secondAddress: string,
    { program, launcher = [], config = [] }: SshdOptions,
  ) {
    this.#command = [...launcher, program ?? programPath('sshd', 'openssh-server')];
    this.directory = directory;
    this.address = address;
    this.secondAddress = secondAddress;
    const [host, port] = address.split(':');
    const lines = [
      // sshd uses the first value of each keyword.
      ...config,
      `ListenAddress ${host}:${port}`,
      ...(secondAddress === '' ? [] : [`ListenAddress ${secondAddress}`]),
      `HostKey ${this.#path('host_key')}`,
      `TrustedUserCAKeys ${this.#path('authorities')}`,
      `AuthorizedKeysFile ${this.#path('authorized_keys')}`,
      'PermitRootLogin prohibit-password',
      'PasswordAuthentication no',
      'KbdInteractiveAuthentication no',
      'AcceptEnv LANG',
      // A developer's own .bashrc may take a second for each command.
      `SetEnv "HOME=${directory}" "PATH=${searchPath('')}"`,
      'StrictModes no',
      'PidFile none',
      // In older versions of sshd, a second definition is an error.
      ...(config.some((line) => line.startsWith('Subsystem sftp ')) ? [] : ['Subsystem sftp internal-sftp']),
    ];
    writeFileSync(this.#path('sshd_config'), `${lines.join('\n')}\n`);
    for (const name of ['authorities', 'authorized_keys']) writeFileSync(this.#path(name), '');
  }

  async restartWithNewHostKey(): Promise<void> {
    await this.#stop();
    rmSync(this.#path('host_key'), { force: true });
    execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', this.#path('host_key')]);
    const [program, ...args] = [...this.#command, '-D', '-e', '-f', this.#path('sshd_config')];
    const child = spawn(program, args, { stdio: ['ignore', 'ignore', 'pipe'] });
    this.#child = child;
    guardChild(child, this.directory);
    let log = '';
    const listening = Promise.withResolvers<void>();
    const fail = (): void => listening.reject(new Error(`sshd did not start listening: ${log}`));
    const timer = setTimeout(fail, WAIT_MS);
    child.once('exit', fail);
    child.stderr.on('data', (chunk: Buffer) => {
      log = `${log}${chunk.toString()}`.slice(-4_000);
      if (log.includes('Server listening')) listening.resolve();
    });
    await listening.promise.finally(() => clearTimeout(timer));
  }

  async dispose(): Promise<void> {
    await this.#stop();
    rmSync(this.directory, { recursive: true, force: true });
  }

  async #stop(): Promise<void> {
    if (this.#child === undefined) return;
    this.#child.kill('SIGKILL');
    await waitForExit(this.#child);
  }

  #path(name: string): string {
    return join(this.directory, name);
  }
}

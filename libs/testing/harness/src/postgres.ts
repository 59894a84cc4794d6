import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { chownSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

const DEBIAN = '/usr/lib/postgresql';
const STARTED = /ready to accept connections/;
/** User ID of `nobody`. PostgreSQL refuses to run as root. */
const NOBODY = 65_534;

export interface Postgres {
  /** Path of the server's Unix socket. */
  readonly socket: string;
  stop(): Promise<void>;
}

/** Starts a PostgreSQL server with an empty database. */
export async function startPostgres(port: number): Promise<Postgres> {
  const isRoot = process.getuid?.() === 0;
  const account = isRoot ? { uid: NOBODY, gid: NOBODY } : {};
  // Root's temporary directory may be closed to other accounts.
  const directory = mkdtempSync(join(isRoot ? '/tmp' : tmpdir(), 'xylem-postgres-'));
  if (isRoot) chownSync(directory, NOBODY, NOBODY);
  const data = join(directory, 'data');
  execFileSync(program('initdb'), ['-D', data, '-U', 'app', '-A', 'trust', '--no-sync'], {
    ...account,
    cwd: directory,
  });
  const args = ['-D', data, '-p', String(port), '-h', '127.0.0.1', '-k', directory, '-F'];
  const server = spawn(program('postgres'), args, { ...account, cwd: directory, stdio: ['ignore', 'ignore', 'pipe'] });
  let log = '';
  while (!STARTED.test(log)) log += String((await once(server.stderr, 'data'))[0]);
  server.stderr.resume();
  return {
    socket: join(directory, `.s.PGSQL.${port}`),
    async stop() {
      server.kill('SIGQUIT');
      await once(server, 'exit');
      rmSync(directory, { recursive: true });
    },
  };
}

/** Locates a PostgreSQL binary. Debian installs them in versioned directories outside PATH. */
function program(name: string): string {
  try {
    const [newest = ''] = readdirSync(DEBIAN).toSorted((a, b) => Number(b) - Number(a));
    return join(DEBIAN, newest, 'bin', name);
  } catch {
    return name;
  }
}

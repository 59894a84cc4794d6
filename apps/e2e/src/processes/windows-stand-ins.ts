/**
 * A Windows program for the Wine suite, which acts according to its file name. It stands in for the programs that Wine
 * lacks or only pretends to have, and it is the other end of named pipes.
 */
import { spawn, spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { basename } from 'node:path';

const args = process.argv.slice(2);

/**
 * Starts its commands as OpenSSH for Windows does: the ProxyCommand without a shell, and the LocalCommand with cmd.exe.
 * Prints its options and the server's greeting. It does not speak SSH.
 */
function ssh(): void {
  const host = args.at(-1) ?? '';
  if (args[0] === '-G') return void process.stdout.write(`user root\r\nhostname ${host}\r\nport 22\r\n`);
  const expand = (text: string): string =>
    text.replaceAll(/%./g, (token) => ({ '%h': host, '%p': '22', '%%': '%' })[token] ?? token);
  const settings = args.flatMap((arg, at) => (args[at - 1] === '-o' ? [expand(arg)] : []));
  const valueOf = (name: string): string =>
    settings.find((setting) => setting.startsWith(`${name}=`))?.slice(name.length + 1) ?? '';
  const [, program = '', rest = ''] = /^"([^"]+)" (.*)$/.exec(valueOf('ProxyCommand')) ?? [];
  const proxy = spawn(program, [rest], {
    argv0: `"${program}"`,
    windowsVerbatimArguments: true,
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  proxy.stdout.once('data', (greeting: Buffer) => {
    process.stdout.write(JSON.stringify({ settings, greeting: greeting.toString('latin1').split('\r')[0] }));
    spawnSync(valueOf('LocalCommand'), { shell: true });
    // sshd disconnects a client that does not speak SSH. The ProxyCommand must then exit although its input is open.
    proxy.stdin.write('not ssh\r\n');
  });
  proxy.stdout.on('close', () => process.exit(7));
}

/** `serve <pipe>` echoes, and `send <pipe or port> <text>` prints the reply. */
function pipe([action, path = '', text = '']: readonly string[]): void {
  if (action === 'serve') {
    createServer((socket) => socket.on('error', () => undefined).pipe(socket)).listen(path, () => {
      process.stdout.write('listening');
    });
    return;
  }
  const socket = /^\d+$/.test(path) ? connect(Number(path), '127.0.0.1') : connect(path);
  socket.once('data', (reply) => process.stdout.write(reply, () => process.exit())).write(text);
}

const PROGRAMS: Readonly<Record<string, () => void>> = {
  'ssh.exe': ssh,
  'pipe.exe': () => pipe(args),
  /** Runs its argument with cmd.exe, as the C function `system` does for `Match exec`. */
  'system.exe': () => process.exit(spawnSync(args[0] ?? '', { shell: true, stdio: 'inherit' }).status ?? 1),
  /** Reports that all users can read every file, and changes nothing. */
  'icacls.exe': () => args[1] === '/save' && writeFileSync(args[2] ?? '', 'f\r\nD:AI(A;ID;FR;;;BU)\r\n', 'utf16le'),
  /** Reports an elevated terminal. */
  'whoami.exe': () => process.stdout.write(args[0] === '/groups' ? 'S-1-16-12288\r\n' : 'vm\\root S-1-5-21-0-0-0-1000'),
};

PROGRAMS[basename(process.execPath)]?.();

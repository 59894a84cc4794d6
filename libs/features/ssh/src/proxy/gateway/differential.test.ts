/** Runs unusual but legal SSH sessions directly against sshd and through the gateway, and compares the results. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import type { AddressInfo, Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, before, describe, test } from 'node:test';
import { promisify } from 'node:util';
import { freeAddress, startSshd } from '@xylem/testkit';
import type { SshdProcess } from '@xylem/testkit';
import ssh2 from 'ssh2';
import { runScript, SSH_ACCOUNT, SshDeployment } from '../testing/ssh-deployment.ts';
import { SshMessage, SshTransport } from '../../index.ts';

/**
 * The scripts to compare. `$NODE` is the ssh destination, `$DIR` is an empty directory, and a service at `$PORT` and
 * `$SOCKET` echoes its input in upper case. Each result ("status|stdout|stderr") must also match the pattern, so that a
 * script that fails identically on both routes does not pass.
 */
const SESSIONS: readonly (readonly [name: string, script: string, expected: RegExp])[] = [
  ['output, errors and exit status', `ssh $NODE 'echo out; echo err >&2; exit 7'`, /^7\|out\n\|err\n$/],
  ['end of input', `printf abc | ssh $NODE wc -c`, /^0\|3\n/],
  [
    'end of output before the command exits',
    `mkfifo $DIR/f; ssh $NODE 'echo a; exec >&- 2>&-; read x; exit $x' <>$DIR/f | { cat; exec 3>$DIR/f; echo 5 >&3; }; echo \${PIPESTATUS[0]}`,
    /^0\|a\n5\n/,
  ],
  [
    'an exit status that follows the close of a multiplexed session',
    `ssh -fNMS $DIR/c $NODE; ssh -nS $DIR/c $NODE 'exec >&- 2>&-; sleep 0.3; exit 9'; echo $?; ssh -qS $DIR/c -O exit $NODE 2>&-`,
    /^0\|9\n/,
  ],
  ['a reader that stops early', `ssh $NODE yes | head -1`, /^0\|y\n/],
  ['a command that stops reading', `yes | ssh $NODE head -1`, /^0\|y\n/],
  [
    'death by any signal',
    `for s in BUS TERM; do ssh -v $NODE "kill -$s \\$$" 2>&1 | grep -o 'rtype exit-[a-z]*'; done`,
    /^0\|(rtype exit-signal\n){2}/,
  ],
  ['a server that dies during the session', `timeout 45 ssh -n $NODE 'sleep 1; kill -9 $PPID' 2>&-`, /^255\|/],
  ['a command that is not UTF-8', `ssh $NODE $'printf caf\\xe9'`, /^0\|caf\xe9\|/],
  ['variables that are refused or not UTF-8', `ssh -o SetEnv=$'NO=1 V=\\xff' $NODE 'echo $NO$V'`, /^0\|\xff\n/],
  [
    'terminal type, size and modes',
    `mkfifo $DIR/f; TERM=vt220 script -qec "stty rows 31 cols 97 erase ^H intr ^X -echoctl iutf8
     ssh -t $NODE 'printenv TERM; stty -a'" /dev/null <>$DIR/f`,
    /vt220[^]*rows 31; columns 97[^]*intr = \^X[^]*erase = \^H[^]* iutf8[^]*-echoctl/,
  ],
  ['an unknown subsystem', `ssh -s $NODE nothing`, /^255\|\|subsystem request failed/],
  ['a banner', `ssh -o LogLevel=INFO $NODE true 2>&1 | grep -v Permanently`, /^0\|Authorized use only\n/],
  [
    'key exchanges during a transfer',
    `head -c 6000000 /dev/zero | ssh -o RekeyLimit=500K $NODE cat | wc -c`,
    /^0\|6000000\n/,
  ],
  [
    'agent forwarding',
    `ssh-agent sh -c 'ssh-add -q $KEY; ssh -A $NODE ssh-add -l'`,
    /^0\|256 SHA256:\S+ .*\(ED25519\)\n/,
  ],
  ["a forward to the node's loopback", `echo a | ssh -W localhost:$PORT $NODE`, /^0\|A\n/],
  [
    'a forward to a closed port',
    `ssh -o LogLevel=INFO -W 127.0.0.1:$CLOSED $NODE 2>&1 | grep open`,
    /connect failed: Connection refused/,
  ],
  [
    'a remote forward on a port that the node chooses',
    `ssh -fNMS $DIR/c $NODE; p=$(ssh -S $DIR/c -O forward -R 0:127.0.0.1:$PORT $NODE)
     exec 3<>/dev/tcp/127.0.0.1/$p; echo b >&3; head -1 <&3; ssh -qS $DIR/c -O exit $NODE 2>&-`,
    /^0\|B\n/,
  ],
  [
    'a remote forward on a port that is in use',
    `ssh -o ExitOnForwardFailure=yes -R 127.0.0.1:$PORT:localhost:1 $NODE true`,
    /^255\|\|Error: remote port forwarding failed/,
  ],
  [
    'forwards of Unix sockets in both directions',
    `ssh -L $DIR/l:$SOCKET -R $DIR/r:$DIR/l $NODE "$CONNECT $DIR/r"`,
    /^0\|C\n/,
  ],
  [
    'X11 forwarding',
    `DISPLAY=$SOCKET ssh -Y -o XAuthLocation=/bin/true $NODE 'test -n "$DISPLAY" && echo set' 2>&-`,
    /^0\|set\n/,
  ],
];

describe('a session through the gateway equals a direct one', { concurrency: 3 }, () => {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-ssh-'));
  const services: Server[] = [];
  let sshd: SshdProcess;
  let deployment: SshDeployment;
  let env: Record<string, string>;

  before(async () => {
    writeFileSync(join(directory, 'banner'), 'Authorized use only\n');
    const x11 = ['X11Forwarding yes', 'XAuthLocation /bin/true', 'AddressFamily inet'];
    sshd = await startSshd({ config: [`Banner ${join(directory, 'banner')}`, 'AcceptEnv V', ...x11] });
    deployment = await SshDeployment.start({ web: sshd });
    const socket = join(directory, 'service');
    for (const address of [{ host: '127.0.0.1', port: 0 }, { path: socket }]) {
      const service = createServer((client) => {
        client.on('error', () => undefined).on('data', (data) => client.end(String(data).toUpperCase()));
      });
      services.push(service);
      await once(service.listen(address), 'listening');
    }
    const connectScript = join(directory, 'connect.cjs');
    writeFileSync(
      connectScript,
      `const s = require('net').connect(process.argv[2]); s.write('c\\n'); s.pipe(process.stdout);`,
    );
    env = {
      PORT: String((services[0]?.address() as AddressInfo | undefined)?.port),
      CLOSED: (await freeAddress()).split(':')[1] ?? '',
      SOCKET: socket,
      KEY: join(deployment.directory, 'key'),
      CONNECT: `${process.execPath} ${connectScript}`,
    };
  });
  after(async () => {
    for (const service of services) service.close();
    await deployment.world.close();
    await sshd.dispose();
    rmSync(directory, { recursive: true });
  });

  // The OpenSSH client cannot send signal requests, so this test uses ssh2. The OpenSSH server ignores these signal
  // names.
  test('signal requests with any name leave the session usable', async (t) => {
    const run = async (port: number, username: string): Promise<string> => {
      const sock = connect(port, '127.0.0.1');
      const client = new ssh2.Client().on('error', () => undefined);
      t.after(() => client.destroy());
      client.connect({ sock, username, privateKey: readFileSync(join(deployment.directory, 'key')) });
      const transport = new SshTransport(client, sock);
      await once(client, 'ready');
      const channel = await promisify<string, ssh2.ClientChannel>(client.exec.bind(client))('cat');
      const { id } = channel.outgoing as { readonly id: number };
      for (const name of ['BUS', 'WINCH', 'custom@example.com'])
        transport.send(SshMessage.CHANNEL_REQUEST, id, 'signal', false, name);
      return text(channel.end('alive'));
    };
    const direct = run(Number(sshd.address.split(':')[1]), SSH_ACCOUNT);
    const relayed = run(deployment.port, `${SSH_ACCOUNT}@web.berlin:80`);
    assert.deepEqual(await Promise.all([direct, relayed]), ['alive', 'alive']);
  });

  test('a command that exceeds the size of a message is refused with the cause', async () => {
    const { err } = await runScript(`ssh -o LogLevel=INFO $NODE : ${'x'.repeat(40_000)}`, {
      NODE: deployment.destination('web'),
    });
    assert.match(err, /xylem: an SSH message exceeds 35,000 bytes; copy a long command/);
  });

  for (const [name, script, expected] of SESSIONS) {
    test(name, async () => {
      const run = async (destination: string): Promise<string> => {
        const variables = { ...env, NODE: destination, DIR: mkdtempSync(join(directory, 'run-')) };
        const { status, out, err } = await runScript(script, variables);
        return `${status}|${out}|${err}`;
      };
      const [direct, relayed] = await Promise.all([
        // The default key exchange of OpenSSH 9 takes much more CPU time.
        run(
          `${deployment.options()} -o KexAlgorithms=curve25519-sha256 -p ${sshd.address.split(':')[1]} ${SSH_ACCOUNT}@127.0.0.1`,
        ),
        run(deployment.destination('web')),
      ]);
      assert.match(direct, expected);
      assert.equal(relayed, direct);
    });
  }
});

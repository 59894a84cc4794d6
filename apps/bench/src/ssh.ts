/** Measures SSH commands at three distances, beside direct ssh and Tailscale. Needs its own network namespace. */
import { appendFileSync, rmSync } from 'node:fs';
import { userInfo } from 'node:os';
import { dirname, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { USER } from '@xylem/harness';
import type { Rig } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { findOpenSsh10, startSshd } from '@xylem/testkit';
import { DISTANT_HOST, startDelayedLink } from './distance.ts';
import { READY_MS, freePort, runCommand, xylemVersion } from './run.ts';
import type { BenchCommand, BenchRun } from './run.ts';
import { userCommand } from './sealing.ts';
import { assertPathTaken, startTailnet } from './tailscale/tailnet.ts';
import { createUserHome, timed } from './user-home.ts';
import type { UserHome } from './user-home.ts';

/** A way to the SSH server without Xylem. `port` leads there from the far end of the delayed link. */
interface Peer {
  readonly name: string;
  readonly address: string;
  readonly port: string;
}

const TABLE = 'SSH, in ms';
const ROUND_TRIPS_MS = [0, 40, 150];
const NODES = Array.from({ length: 20 }, (_, index) => `n${index}`);
const SHARED = ['-oControlMaster=auto', '-oControlPersist=600', '-oControlPath=~/%n'];
/** Without a delay, commands are short and vary more. */
const NEAR_REPEATS = 5;
const POLICY = `rules: [{ name: work, allow: [${USER}], sites: ['*'], nodes: ['*'], logins: [${userInfo().username}] }]`;
/** Forwards port $0 of the delayed link to port 22 of the address $1. */
const FORWARD = `sysctl -qw net.ipv4.ip_forward=1 net.ipv4.conf.all.route_localnet=1
nft "table ip port$0 {
  chain in { type nat hook prerouting priority dstnat; tcp dport $0 dnat to $1:22; }
  chain out { type nat hook postrouting priority srcnat; ip daddr $1 masquerade; }
}"`;

export async function benchSsh(run: BenchRun): Promise<void> {
  const { options, report } = run;
  const { sshd: program } = await findOpenSsh10();
  report.version('xylem', xylemVersion());
  report.version('OpenSSH', /_([\w.]+)/.exec(await runCommand(['sh', '-c', '"$0" -V 2>&1', program]))?.[1]);
  const tailnet = await startTailnet(run);
  const rig = await run.createRig({ policy: POLICY });
  const key = join(rig.directory, 'key');
  await runCommand(['ssh-keygen', '-q', '-t', 'ed25519', '-N', '', '-f', key]);
  const config = [`AuthorizedKeysFile ${key}.pub`, 'MaxStartups 100', 'PerSourcePenalties no'];
  const sshd = await startSshd({ program, config });
  const servers = [sshd];
  try {
    const peers: Peer[] = [{ name: 'direct', address: sshd.address, port: sshd.address.replace(/.*:/, '') }];
    for (const { path, launcher, host } of tailnet?.sites ?? []) {
      servers.push(await startSshd({ program, launcher, config: [...config, `ListenAddress ${host}:22`] }));
      const port = String(await freePort(rig));
      await runCommand(['sh', '-ec', FORWARD, port, host]);
      peers.push({ name: `Tailscale ${path}`, address: `${host}:22`, port });
    }
    const root = await startSite(rig, sshd.address, join(sshd.directory, 'authorities'));
    const link = await startDelayedLink(rig, 0);
    for (const ms of ROUND_TRIPS_MS) {
      link.writeLine(String(ms / 2));
      const home = await createUserHome(rig, `h${ms}`, ms === 0 ? root : root.replace('127.0.0.1', DISTANT_HOST), [
        dirname(program),
      ]);
      for (const [index, peer] of peers.entries()) {
        const [host, port] = ms === 0 ? peer.address.split(':') : [DISTANT_HOST, peer.port];
        const entry = `Host peer${index}-*\nHostName ${host}\nPort ${port}\nIdentityFile ${key}\nStrictHostKeyChecking accept-new\n`;
        appendFileSync(`${home.env['HOME']}/.ssh/config`, entry);
      }
      await measureDistance(run, home, peers, ms);
    }
    for (const site of tailnet?.sites ?? []) await assertPathTaken(site);
  } finally {
    await Promise.all(servers.map((server) => server.dispose()));
  }
  report.about(
    `The columns give the round trip of the user's link, on which a TUN device delays every packet. For Tailscale, that link leads to the machine that runs its client. Each figure is the median of ${options.rounds} runs of \`true\`. At 0 ms RTT, all rows except Ansible use ${NEAR_REPEATS * options.rounds} runs. The commands alternate, after an initial ${options.restMs / 1_000} s of idle time.`,
    'A "warm" command finds the resident process, an open lane and a certificate, and a "cold" one finds none of them. A "shared" command uses an open ControlMaster.',
    `Ansible runs its raw module on ${NODES.length} names of one server, each with a new connection. Xylem logs in with its certificate, and the others with an Ed25519 key. Every command runs through nsenter, which gives it a private home directory.`,
  );
}

/** Resolves with the root proxy's address. */
async function startSite(rig: Rig, address: string, authorities: string): Promise<string> {
  await rig.startRegistry();
  // Otherwise the client would discover the root proxy's own address, and avoid the delayed link.
  const root = (await rig.startProxy('p1', `${DISTANT_HOST}:1`)).addresses.public;
  const nodes = NODES.map((name) => ({ name, ports: [{ port: 22, address }] }));
  const agent = await rig.startAgent('office', 'a1', { root, config: { nodes } });
  await rig.recorder.until('the claim', () => rig.recorder.events(EVENT.claimRecorded, agent.name)[0], READY_MS);
  for (const node of NODES)
    appendFileSync(authorities, await runCommand(userCommand(rig, root, 'ssh-authority', `${node}.office`)));
  return root;
}

async function measureDistance(
  { options, report }: BenchRun,
  home: UserHome,
  peers: readonly Peer[],
  ms: number,
): Promise<void> {
  const time = (command: BenchCommand): Promise<number> => timed(home, [...home.launcher, ...command])();
  const takeTurns = async (
    rows: readonly (readonly [string, BenchCommand])[],
    runs: number,
    before?: () => Promise<void>,
  ): Promise<void> => {
    for (let count = 0; count < runs; count += 1)
      for (const [row, command] of rows) {
        await before?.();
        // Lets the previous connection finish closing.
        await delay(50 + ms);
        const tookMs = await time(command);
        if (tookMs < 2 * ms) throw new Error(`${row} took ${tookMs} ms, so it has bypassed the delayed link`);
        report.record(TABLE, row, `${ms} ms RTT`, tookMs);
      }
  };
  const routes = [
    { name: 'Xylem', hosts: NODES.map((node) => `${node}.office`) },
    ...peers.map(({ name }, index) => ({ name, hosts: NODES.map((node) => `peer${index}-${node}`) })),
  ];
  const listRows = (kind: string, command: (hosts: readonly string[]) => BenchCommand): [string, BenchCommand][] =>
    routes.map(({ name, hosts }) => [`${kind}, ${name}`, command(hosts)]);
  const wrapper: BenchCommand = ['xylem', 'ssh', 'n0', 'true'];
  const warm = [
    ...listRows('ssh, warm', ([host = '']) => ['ssh', host, 'true']),
    ...listRows('ssh, shared', ([host = '']) => ['ssh', ...SHARED, host, 'true']),
    ['xylem ssh NODE.SITE, warm', ['xylem', 'ssh', 'n0.office', 'true']] as const,
    ['xylem ssh NODE (site omitted), warm', wrapper] as const,
  ];
  const runs = options.rounds * (ms === 0 ? NEAR_REPEATS : 1);
  for (const [, command] of warm) await time(command);
  await delay(options.restMs);
  await takeTurns(warm, runs);
  for (const {
    hosts: [host = ''],
  } of routes)
    await time(['ssh', ...SHARED, '-Oexit', host]);
  // Ansible refuses the non-blocking descriptors that Node.js gives it.
  const ansible = 'ANSIBLE_SSH_ARGS=-C ansible all -i "$0" -f 20 -T 60 -m raw -a true </dev/null >~/ansible.log 2>&1';
  await takeTurns(
    listRows('ansible -f 20', (hosts) => ['sh', '-c', ansible, hosts.join()]),
    options.rounds,
  );
  const coolDown = async (): Promise<void> => {
    await time(['xylem', 'down']);
    rmSync(`${home.env['HOME']}/.config/xylem/ssh`, { recursive: true });
  };
  const cold = [
    ['ssh, cold, Xylem', ['ssh', 'n0.office', 'true']],
    ['xylem ssh NODE (site omitted), cold', wrapper],
  ] as const;
  await takeTurns(cold, runs, coolDown);
  await coolDown();
}

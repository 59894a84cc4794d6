/** Configurations of the tunnels that Xylem is compared with. They listen and connect on loopback addresses only. */
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { findHostTools, prepareSshd } from '@xylem/harness';
import type { DeploymentFiles } from '@xylem/harness';
import { helperCommand } from './run.ts';
import type { BenchCommand } from './run.ts';

export interface TunnelLayout {
  /** Port on which the server accepts the agent and the client. */
  readonly tunnel: number;
  /** Port to which the user connects. */
  readonly users: number;
  /** Port for a tunnel that needs one more. */
  readonly spare: number;
  readonly node: number;
  /** Address for the connections between the agent and the server. It may add a delay. */
  readonly linkHost: string;
  readonly files: DeploymentFiles;
}

export interface TunnelCommands {
  /** The process that faces the internet. */
  readonly server: BenchCommand;
  /** The process next to the node. */
  readonly agent: BenchCommand;
  /** The process next to the user. */
  readonly client?: BenchCommand;
  /** The process that listens on the `tunnel` port and must start first. Defaults to the server. */
  readonly listener?: 'agent';
}

interface OtherTunnel {
  /** Commands that print the versions of the required programs, the tunnel's own first. */
  readonly programs: readonly BenchCommand[];
  readonly commands: (layout: TunnelLayout) => TunnelCommands | Promise<TunnelCommands>;
}

const tools = findHostTools();
const OPENSSH: readonly BenchCommand[] = [
  [tools.ssh ?? 'ssh', '-V'],
  [tools.sshd ?? 'sshd', '-V'],
];
const FRP: readonly BenchCommand[] = [
  ['frps', '--version'],
  ['frpc', '--version'],
];
const OPENSSL: BenchCommand = ['openssl', 'version'];

export const OTHER_TUNNELS: Readonly<Record<string, OtherTunnel>> = {
  wstunnel: {
    programs: [['wstunnel', '--version']],
    commands: ({ tunnel, users, node, linkHost }) => ({
      server: ['wstunnel', 'server', `wss://127.0.0.1:${tunnel}`],
      agent: ['wstunnel', 'client', '-R', `tcp://127.0.0.1:${users}:127.0.0.1:${node}`, `wss://${linkHost}:${tunnel}`],
    }),
  },
  ssh: {
    programs: OPENSSH,
    commands: async (layout) => {
      const { server, forward } = await prepareOpenSsh(layout);
      return { server, agent: forward('-R', layout.users, layout.node, layout.linkHost) };
    },
  },
  rathole: { programs: [['rathole', '--version'], OPENSSL], commands: ratholeCommands },
  haproxy: { programs: [['haproxy', '-v'], OPENSSL], commands: haproxyCommands },
  frp: {
    programs: FRP,
    commands: (layout) => {
      const proxy = ['type = "tcp"', `localPort = ${layout.node}`, `remotePort = ${layout.users}`];
      return {
        server: frpServer(layout),
        agent: frpClient(layout, 'agent', layout.linkHost, ['[[proxies]]', 'name = "node"', ...proxy]),
      };
    },
  },
  chisel: {
    programs: [['chisel', '--version']],
    commands: ({ tunnel, users, node, linkHost }) => ({
      server: ['chisel', 'server', '--reverse', '--host', '127.0.0.1', '--port', `${tunnel}`],
      agent: ['chisel', 'client', `http://${linkHost}:${tunnel}`, `R:127.0.0.1:${users}:127.0.0.1:${node}`],
    }),
  },
  relay: {
    programs: [[process.execPath, '--version']],
    commands: ({ tunnel, users, node, linkHost }) => ({
      server: helperCommand('relay', `${users}`, `${linkHost}:${tunnel}`),
      agent: helperCommand('relay', `${tunnel}`, `127.0.0.1:${node}`),
      listener: 'agent',
    }),
  },
  'ssh-forward': {
    programs: OPENSSH,
    commands: async (layout) => {
      const { server, forward } = await prepareOpenSsh(layout);
      return {
        server,
        agent: forward('-R', layout.spare, layout.node, layout.linkHost),
        client: forward('-L', layout.users, layout.spare, '127.0.0.1'),
      };
    },
  },
  'frp-stcp': {
    programs: FRP,
    commands: (layout) => {
      const stcp = ['type = "stcp"', 'secretKey = "bench"'];
      const proxy = ['[[proxies]]', 'name = "node"', ...stcp, `localPort = ${layout.node}`];
      const visitor = ['[[visitors]]', 'name = "user"', 'serverName = "node"', ...stcp];
      const bind = ['bindAddr = "127.0.0.1"', `bindPort = ${layout.users}`];
      return {
        server: frpServer(layout),
        agent: frpClient(layout, 'agent', layout.linkHost, proxy),
        client: frpClient(layout, 'client', '127.0.0.1', [...visitor, ...bind]),
      };
    },
  },
};

async function prepareOpenSsh({ tunnel, files }: TunnelLayout): Promise<{
  readonly server: BenchCommand;
  readonly forward: (flag: '-L' | '-R', from: number, to: number, host: string) => BenchCommand;
}> {
  const sshd = await prepareSshd(tools, files.component('ssh'), files, [`127.0.0.1:${tunnel}`]);
  if (sshd === undefined) throw new Error('ssh-keygen is not installed');
  const settings = [
    'Ciphers=aes128-gcm@openssh.com',
    'StrictHostKeyChecking=no',
    'UserKnownHostsFile=/dev/null',
    'ExitOnForwardFailure=yes',
  ];
  const options = [
    '-N',
    '-F',
    'none',
    '-i',
    sshd.userKey,
    '-p',
    `${tunnel}`,
    ...settings.flatMap((one) => ['-o', one]),
  ];
  return {
    server: [sshd.sshd, '-D', '-e', '-f', sshd.configFile],
    forward: (flag, from, to, host) => [
      tools.ssh ?? 'ssh',
      ...options,
      flag,
      `127.0.0.1:${from}:127.0.0.1:${to}`,
      host,
    ],
  };
}

function frpServer({ tunnel, files }: TunnelLayout): BenchCommand {
  const lines = ['bindAddr = "127.0.0.1"', 'proxyBindAddr = "127.0.0.1"', `bindPort = ${tunnel}`];
  return ['frps', '-c', files.writeText('frps.toml', lines.join('\n'))];
}

function frpClient({ tunnel, files }: TunnelLayout, role: string, host: string, body: readonly string[]): BenchCommand {
  const lines = [`serverAddr = "${host}"`, `serverPort = ${tunnel}`, ...body];
  return ['frpc', '-c', files.writeText(`frpc-${role}.toml`, lines.join('\n'))];
}

function ratholeCommands({ tunnel, users, node, linkHost, files }: TunnelLayout): TunnelCommands {
  const { cert, key } = createSelfSigned(files);
  const archive = join(files.root, 'identity.pfx');
  execFileSync('openssl', ['pkcs12', '-export', '-in', cert, '-inkey', key, '-out', archive, '-passout', 'pass:bench']);
  const command = (role: string, address: string, tls: readonly string[], service: string): BenchCommand => {
    const transport = [`[${role}.transport]`, 'type = "tls"', `[${role}.transport.tls]`, ...tls];
    const lines = [`[${role}]`, address, 'default_token = "bench"', ...transport, `[${role}.services.node]`, service];
    return ['rathole', `--${role}`, files.writeText(`${role}.toml`, lines.join('\n'))];
  };
  const identity = [`pkcs12 = "${archive}"`, 'pkcs12_password = "bench"'];
  const trust = [`trusted_root = "${cert}"`, 'hostname = "localhost"'];
  return {
    server: command('server', `bind_addr = "127.0.0.1:${tunnel}"`, identity, `bind_addr = "127.0.0.1:${users}"`),
    agent: command('client', `remote_addr = "${linkHost}:${tunnel}"`, trust, `local_addr = "127.0.0.1:${node}"`),
  };
}

function haproxyCommands({ tunnel, users, node, linkHost, files }: TunnelLayout): TunnelCommands {
  const { cert, key } = createSelfSigned(files);
  const bundle = files.writeText('bundle.pem', readFileSync(cert, 'utf8') + readFileSync(key, 'utf8'));
  const command = (role: string, bind: string, server: string): BenchCommand => {
    const timeouts = ['connect 10s', 'client 5m', 'server 5m'].map((timeout) => `  timeout ${timeout}`);
    const defaults = ['global', '  maxconn 1000', 'defaults', '  mode tcp', ...timeouts];
    const lines = [...defaults, 'listen tunnel', `  bind ${bind}`, `  server next ${server}`, ''];
    return ['haproxy', '-db', '-f', files.writeText(`${role}.cfg`, lines.join('\n'))];
  };
  return {
    server: command('server', `127.0.0.1:${users}`, `${linkHost}:${tunnel} ssl verify required ca-file ${cert}`),
    agent: command('agent', `127.0.0.1:${tunnel} ssl crt ${bundle}`, `127.0.0.1:${node}`),
    listener: 'agent',
  };
}

/** Creates a P-256 key and a certificate for localhost, and returns their paths. */
export function createSelfSigned(files: DeploymentFiles): { readonly cert: string; readonly key: string } {
  const [cert, key] = [join(files.root, 'cert.pem'), join(files.root, 'key.pem')];
  const newKey = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes', '-keyout', key];
  const names = ['-subj', '/CN=localhost', '-addext', 'subjectAltName=DNS:localhost'];
  execFileSync('openssl', ['req', '-x509', ...newKey, ...names, '-days', '1', '-out', cert], { stdio: 'pipe' });
  return { cert, key };
}

/** The tunnels that the benchmarks compare. */

/** Tunnels are compared only with others on the same path. */
export const TUNNEL_PATHS = {
  /** Two processes. The user connects to a port on the tunnel server. */
  published: 'Published port',
  /** Three processes. The user connects to a local client, which connects to the tunnel server. */
  client: 'Through a client',
} as const;

export const TAILSCALE_TABLE = 'Compared with Tailscale';

export interface TunnelEntry {
  readonly path: keyof typeof TUNNEL_PATHS;
  /** Short name for the summary and the chart. */
  readonly label: string;
  readonly setup: string;
  /** A `baseline` is shown in the tables, but it is not a tunnel that Xylem can win or lose against. */
  readonly kind: 'xylem' | 'other' | 'baseline';
  /** Forces the transport of Xylem's client and agent. */
  readonly transport?: 'websocket';
  /** If true, the tunnel is the latest release of Xylem instead of this checkout. */
  readonly isRelease?: true;
  /** If true, the tunnel is measured only when `--only` names it. */
  readonly isOptional?: true;
}

/** Indexed by the name that `--only` accepts, which is also the column name in the results. */
export const TUNNEL_CATALOG: Readonly<Record<string, TunnelEntry>> = {
  xylem: { path: 'published', kind: 'xylem', label: 'Xylem', setup: 'a published port on a root proxy, and an agent' },
  release: {
    path: 'published',
    kind: 'baseline',
    label: 'latest release',
    setup: 'a published port of the latest release',
    isRelease: true,
    isOptional: true,
  },
  wstunnel: { path: 'published', kind: 'other', label: 'wstunnel', setup: 'a reverse tunnel over WebSocket with TLS' },
  ssh: { path: 'published', kind: 'other', label: 'ssh -R', setup: '`ssh -R` with aes128-gcm@openssh.com' },
  rathole: { path: 'published', kind: 'other', label: 'rathole', setup: 'the TLS transport' },
  haproxy: {
    path: 'published',
    kind: 'other',
    label: 'HAProxy pair',
    setup: 'two HAProxy processes with TLS between them; not a reverse tunnel, because the first dials the second',
  },
  frp: { path: 'published', kind: 'other', label: 'frp', setup: 'a `tcp` proxy, multiplexed over TLS' },
  chisel: { path: 'published', kind: 'other', label: 'chisel', setup: 'SSH over WebSocket', isOptional: true },
  relay: {
    path: 'published',
    kind: 'baseline',
    label: 'plain relay',
    setup: 'two unencrypted TCP relays in Node.js',
    isOptional: true,
  },
  'xylem-forward': {
    path: 'client',
    kind: 'xylem',
    label: 'xylem forward',
    setup: '`xylem forward`, a root proxy and an agent, encrypted end to end',
  },
  'release-forward': {
    path: 'client',
    kind: 'baseline',
    label: 'xylem forward of the latest release',
    setup: '`xylem forward`, a root proxy and an agent of the latest release',
    isRelease: true,
    isOptional: true,
  },
  'xylem-websocket': {
    path: 'client',
    kind: 'baseline',
    label: 'xylem forward over WebSocket',
    setup: '`xylem forward` and the agent both use the WebSocket transport, each with a second layer of TLS',
    transport: 'websocket',
  },
  'ssh-forward': {
    path: 'client',
    kind: 'other',
    label: 'ssh -L + ssh -R',
    setup: '`ssh -L` and `ssh -R` to one sshd, both with aes128-gcm@openssh.com',
  },
  'frp-stcp': { path: 'client', kind: 'other', label: 'frp stcp', setup: 'an `stcp` proxy and its visitor, over TLS' },
};

export const DEFAULT_TUNNELS = Object.keys(TUNNEL_CATALOG).filter((name) => !TUNNEL_CATALOG[name]?.isOptional);

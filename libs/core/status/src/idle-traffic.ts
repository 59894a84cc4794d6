import type { access } from '@xylem/wire/access';

type IdleTunnel = Pick<access.MachineTunnel, 'idleBytesPerMonth' | 'keepaliveMs' | 'metered'>;

/**
 * Describes what a machine's tunnels cost while nobody uses them, in the decimal megabytes of a data plan. A tunnel without
 * an estimate counts like the others. Returns no lines if the machine is offline or its root proxies are too old.
 */
export function describeIdleTraffic(tunnels: readonly IdleTunnel[]): readonly string[] {
  if (tunnels.every(({ keepaliveMs }) => keepaliveMs === undefined)) return [];
  const estimates = tunnels.flatMap(({ idleBytesPerMonth }) => idleBytesPerMonth ?? []).map(Number);
  const bytes = (estimates.reduce((sum, each) => sum + each, 0) / estimates.length) * tunnels.length;
  const volume = estimates.length === 0 ? 'Not measured yet' : `About ${Math.ceil(bytes / 1e6)} MB a month`;
  const keepaliveMs = tunnels.find(({ metered }) => metered)?.keepaliveMs;
  return keepaliveMs === undefined
    ? [volume]
    : [volume, `Metered, keepalive every ${Math.round(keepaliveMs / 1_000)} s`];
}

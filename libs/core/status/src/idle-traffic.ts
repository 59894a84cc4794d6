import type { access } from '@xylem/wire/access';

type IdleTunnel = Pick<access.MachineTunnel, 'idleBytesPerMonth' | 'keepaliveMs' | 'metered'>;

/**
 * Describes the monthly traffic of a machine's idle tunnels in decimal megabytes, the unit of mobile data plans. A
 * tunnel without an estimate is assumed to use the average of the others. Returns no lines if the machine is offline or
 * no tunnel has an estimate.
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

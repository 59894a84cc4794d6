import type { Target } from '@xylem/base';
import { MAX_POLICY_LIFETIME_MS } from '@xylem/pki/statements';
import type { RegistryChannel } from '../registry/registry-channel.ts';
import { resolvePort } from '../routing/select-route.ts';
import type { Tunnel } from '../tunnels/tunnel.ts';
import { findCutOff } from './cut-off.ts';

/**
 * Decides whether a site proxy serves an app itself, or leaves it to the server. It needs a working tunnel to an agent
 * that offers the app. Without a registry it carries on for as long as agents accept its dials.
 */
export function isServedHere(
  { leaf, node, port }: Target,
  tunnels: ReadonlyMap<string, ReadonlySet<Tunnel>>,
  link: Pick<RegistryChannel, 'silence'>,
): boolean {
  if (link.silence().silentMs > MAX_POLICY_LIFETIME_MS || findCutOff(link) !== undefined) return false;
  return [...(tunnels.get(leaf) ?? [])].some(
    (tunnel) => !tunnel.isDraining && !tunnel.isUnresponsive && resolvePort(tunnel, node, port) !== undefined,
  );
}

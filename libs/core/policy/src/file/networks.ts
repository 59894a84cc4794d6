/** The `networks` key of a rule. */
import { parseNetworkPattern, parseSubnet, quoteAscii } from '@xylem/base';
import type { TargetPattern } from '../rules/types.ts';
import { formatTargetPattern, parseTargetPattern } from './grammar.ts';
import type { PolicyParseResult } from './grammar.ts';

/** Parses a network with optional ports: `10.1.0.0/16:22,80`, `fd00::/64:22`, `[fd00::5]:22` or `*.monitoring:3000`. */
export function parseNetworkTarget(text: string): PolicyParseResult<TargetPattern> {
  const [, network = text, list] =
    /^\[([^\]]+)\](?::(.*))?$/.exec(text) ??
    /^([^/]*:[^/]*:[^/]*\/[0-9]+|[^:]+):([^:]*)$/.exec(parseSubnet(text) === undefined ? text : '') ??
    [];
  const parsed = parseNetworkPattern(network);
  if (!parsed.ok) return { ok: false, why: `invalid network ${quoteAscii(text)}; ${parsed.problem}` };
  // Without this check, a deny rule for `fd00::5:22` would silently miss port 22 of fd00::5.
  if (network === text && /:.*:/.test(text) && !text.includes('/')) {
    const why = `ambiguous IPv6 address ${quoteAscii(text)}; write [ADDRESS], [ADDRESS]:PORT or ADDRESS/128`;
    return { ok: false, why };
  }
  if (list === undefined) return { ok: true, value: { node: parsed.pattern, ports: undefined } };
  const ports = parseTargetPattern(`network:${list}`);
  return ports.ok ? { ok: true, value: { node: parsed.pattern, ports: ports.value.ports } } : ports;
}

/**
 * Returns how many of a rule's node entries its networks use up. Releases 0.7 and 0.8 count this way, and reject the
 * whole policy if a rule has too many.
 */
export function countNetworkEntries(networks: readonly TargetPattern[]): number {
  if (networks.length === 0) return 0;
  const text = [...new Set(networks.map(formatTargetPattern))].join(' ');
  return 1 + Math.ceil(text.replaceAll(/[^a-z0-9]/g, '--').length / 46);
}

import type { carry } from '@xylem/wire';
import { unreachable } from '@xylem/base';
import type { DialWay } from './next-way.ts';

/** A dial of nothing, to be filled in. */
export const NO_DIAL: carry.Open = {
  target: undefined,
  hops: 0,
  traceparent: '',
  timeoutMs: 0,
  user: '',
  userRequest: undefined,
  claim: undefined,
};

/** The agent's own name of a tunnel. */
export function ownNameOf(tunnel: string): string {
  return tunnel.slice(tunnel.lastIndexOf('/') + 1);
}

/** Behind this root proxy. @param peerVia What the peer said of it. */
export function restOfWay(way: DialWay, peerVia: readonly string[]): readonly string[] {
  switch (way.kind) {
    case 'none':
      return [];
    case 'tunnel':
      return [way.tunnel.hello.agent];
    case 'peer':
      return peerVia.length > 0 ? peerVia : [way.proxy];
    default:
      return unreachable(way);
  }
}

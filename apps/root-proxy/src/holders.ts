import type { LeafId } from '@xylem/base';
import type { RegistryView } from '@xylem/control';
import type { PeerAddress } from './peers/peer.ts';

/** Another root proxy that has a recorded claim of a leaf cluster. */
export interface Holder {
  readonly proxy: string;
  /** False while that proxy drains: used only when no ready one is left. */
  readonly isReady: boolean;
}

/** Which other root proxies hold a recorded claim of a leaf cluster. */
export function holdersOf(view: RegistryView | undefined, leaf: string, self: string): readonly Holder[] {
  if (view === undefined) return [];
  const holders = new Map<string, Holder>();
  for (const { proxy } of view.claimsOf(leaf as LeafId)) {
    const member = view.member(proxy);
    if (member !== undefined && proxy !== self) holders.set(proxy, { proxy, isReady: member.record.state === 'ready' });
  }
  return [...holders.values()];
}

/** Where the other members' peer services are. */
export function peerAddresses(view: RegistryView): readonly PeerAddress[] {
  return view.members().map(({ record, peerAddress }) => ({ proxy: record.id, address: peerAddress }));
}

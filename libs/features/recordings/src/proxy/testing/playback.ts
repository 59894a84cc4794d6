import { openPlayback } from '../playback/open-playback.ts';
import type { Playback, PlaybackDeps } from '../playback/open-playback.ts';
import { DOMAIN } from '@xylem/root-proxy/testing/credentials';

/** The playback of a root proxy that has no peers and reaches no registry. */
export function openLonePlayback(
  deps: Pick<PlaybackDeps, 'recordings' | 'bucket' | 'authorizer'> & Partial<PlaybackDeps>,
): Playback {
  return openPlayback({
    proxy: 'lone',
    domain: DOMAIN,
    peers: { names: () => [], get: () => undefined },
    roster: { listAbsent: async () => ({ fileGaps: [] }) },
    link: { unary: () => Promise.reject(new Error('no registry')) },
    ownTrust: () => '',
    onOpened: () => undefined,
    ...deps,
  });
}

/** The methods with which users, and root proxies on their behalf, read recordings. */
import { status } from '@grpc/grpc-js';
import { handleUnary, StatusError } from '@xylem/grpc';
import type { MethodBinding } from '@xylem/grpc';
import { MAX_ANSWER_BYTES } from '@xylem/wire';
import { RecordingPeerService, RecordingService } from '@xylem/wire/recording';
import type { recording as wire } from '@xylem/wire/recording';
import type { DialAuthorizer } from '@xylem/proxy/auth/authorizer';
import { authorise } from '../auth/roles.ts';
import type { RoleGuard } from '../auth/roles.ts';
import { NO_FILTER } from '../recordings/filter.ts';
import type { RecordingViewer } from '../recordings/local-files.ts';
import type { Playback } from '../recordings/open-playback.ts';

/** A search names each recording of a list. */
const SEARCH_LIMITS = { maxBytes: MAX_ANSWER_BYTES, maxValues: 150_000 } as const;
export interface RecordingServiceDeps {
  readonly guard: RoleGuard;
  readonly authorizer: Pick<DialAuthorizer, 'mayAudit'>;
  readonly playback: Pick<Playback, 'cluster' | 'local' | 'getUserId'>;
}

export function publicRecordingServices({
  guard,
  authorizer,
  playback,
}: RecordingServiceDeps): readonly MethodBinding[] {
  /** A certificate names the user but not the ID, to which recordings belong. */
  const identify = async (user: string, source: string): Promise<RecordingViewer> => {
    // Should a peer's policy not make the user an auditor, the user then owns nothing there.
    if (authorizer.mayAudit(user)) return { user, source, userId: undefined, userCreatedAtMs: Number.MAX_SAFE_INTEGER };
    const { userId, createdAtMs } = await playback.getUserId(user).catch((cause: unknown) => {
      const isOld = cause instanceof StatusError && cause.code === status.UNIMPLEMENTED;
      const why = isOld ? 'the registry needs an upgrade; use the web UI' : 'no registry is reachable; try again soon';
      throw new StatusError(status.UNAVAILABLE, `cannot tell which recordings are yours, because ${why}`, { cause });
    });
    return { user, source, userId, userCreatedAtMs: Number(createdAtMs) };
  };
  return [
    handleUnary(RecordingService.listRecordingFiles, async ({ filter = NO_FILTER, text }, { peer }) => {
      const { user } = authorise('/xylem.recording.v1.RecordingService/ListRecordingFiles', peer, guard);
      return playback.cluster.list(await identify(user, peer.address), filter, text);
    }),
    handleUnary(RecordingService.readRecordingFile, async ({ id, proxy, offset }, { peer }) => {
      const { user } = authorise('/xylem.recording.v1.RecordingService/ReadRecordingFile', peer, guard);
      return { data: await playback.cluster.read(await identify(user, peer.address), proxy, id, offset) };
    }),
  ];
}

export function peerRecordingServices({ guard, playback: { local } }: RecordingServiceDeps): readonly MethodBinding[] {
  return [
    handleUnary(RecordingPeerService.listOwnFiles, async ({ viewer, filter = NO_FILTER }, { peer }) => {
      const { proxy } = authorise('/xylem.recording.v1.RecordingPeerService/ListOwnFiles', peer, guard);
      return local.listDisk(readViewer(viewer, proxy), filter);
    }),
    handleUnary(
      RecordingPeerService.searchOwnFiles,
      async ({ viewer, ids, text }, { peer }) => {
        const { proxy } = authorise('/xylem.recording.v1.RecordingPeerService/SearchOwnFiles', peer, guard);
        const { recordings, isComplete } = await local.searchDisk(readViewer(viewer, proxy), ids, text);
        return { matches: recordings.map(({ id, lines }) => ({ id, lines: [...lines] })), isComplete };
      },
      SEARCH_LIMITS,
    ),
    handleUnary(RecordingPeerService.readOwnFile, async ({ viewer, id, offset }, { peer }) => {
      const { proxy } = authorise('/xylem.recording.v1.RecordingPeerService/ReadOwnFile', peer, guard);
      return { data: await local.readDisk(readViewer(viewer, proxy), id, Number(offset)) };
    }),
  ];
}

function readViewer(viewer: wire.Viewer | undefined, via: string): RecordingViewer {
  if (viewer === undefined) throw new StatusError(status.INVALID_ARGUMENT, 'the request names no viewer');
  return { ...viewer, userId: viewer.userId, via };
}

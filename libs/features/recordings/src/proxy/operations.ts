/** The operations with which agents store recordings, and those with which users and root proxies read recordings. */
import { status } from '@grpc/grpc-js';
import { StatusError } from '@xylem/grpc';
import { MAX_ANSWER_BYTES } from '@xylem/wire';
import { RecordingPeerService, RecordingService } from '@xylem/wire/recording';
import type { recording as wire } from '@xylem/wire/recording';
import { NO_FILTER } from './playback/filter.ts';
import type { RecordingViewer } from './playback/local-files.ts';
import type { Playback } from './playback/open-playback.ts';
import type { RecordingIntake } from './storage/intake.ts';
import type { RecordingsApi } from './playback/recordings-api.ts';
import { STORE_RECORDING } from './store-operation.ts';
import { operation, webOperation } from '@xylem/proxy/operations/operation';
import type { Operation } from '@xylem/proxy/operations/operation';

/** Raised request limits, because a search request contains the ID of every listed recording. */
const SEARCH_LIMITS = { maxBytes: MAX_ANSWER_BYTES, maxValues: 150_000 } as const;
const API_PATH = '/api/recordings';

interface RecordingServices {
  readonly recordings: { readonly intake: RecordingIntake; readonly playback: Playback; readonly api: RecordingsApi };
}

export const RECORDING_OPERATIONS: readonly Operation<RecordingServices>[] = [
  STORE_RECORDING,
  operation(RecordingService.listRecordingFiles, {
    caller: 'user',
    handle: async ({ filter = NO_FILTER, text }, { recordings: { playback }, caller, peer }) =>
      playback.cluster.list(await identify(playback, caller.user, peer.address), filter, text),
  }),
  operation(RecordingService.readRecordingFile, {
    caller: 'user',
    handle: async ({ id, proxy, offset }, { recordings: { playback }, caller, peer }) => ({
      data: await playback.cluster.read(await identify(playback, caller.user, peer.address), proxy, id, offset),
    }),
  }),
  operation(RecordingPeerService.listOwnFiles, {
    caller: 'root-proxy',
    handle: ({ viewer, filter = NO_FILTER }, { recordings: { playback }, caller }) =>
      playback.local.listDisk(readViewer(viewer, caller.proxy), filter),
  }),
  operation(RecordingPeerService.searchOwnFiles, {
    caller: 'root-proxy',
    limits: SEARCH_LIMITS,
    handle: async ({ viewer, ids, text }, { recordings: { playback }, caller }) => {
      const { recordings, isComplete } = await playback.local.searchDisk(readViewer(viewer, caller.proxy), ids, text);
      return { matches: recordings.map(({ id, lines }) => ({ id, lines: [...lines] })), isComplete };
    },
  }),
  operation(RecordingPeerService.readOwnFile, {
    caller: 'root-proxy',
    handle: async ({ viewer, id, offset }, { recordings: { playback }, caller }) => ({
      data: await playback.local.readDisk(readViewer(viewer, caller.proxy), id, Number(offset)),
    }),
  }),
  webOperation({
    route: `GET,HEAD ${API_PATH}*`,
    caller: 'user',
    handle: ({ rest, request, response, principal }, { recordings }) =>
      recordings.api.serve(rest, request, response, principal),
  }),
];

/** Resolves the user name from a certificate to the user's immutable ID, by which recordings are owned. */
async function identify({ authorizer, getUserId }: Playback, user: string, source: string): Promise<RecordingViewer> {
  // Auditors need no ID. These placeholders match no recording, in case a peer's policy does not list the user as an
  // auditor.
  if (authorizer.mayAudit(user)) return { user, source, userId: undefined, userCreatedAtMs: Number.MAX_SAFE_INTEGER };
  const { userId, createdAtMs } = await getUserId(user).catch((cause: unknown) => {
    const detail = 'cannot tell which recordings are yours, because no registry is reachable; try again soon';
    throw new StatusError(status.UNAVAILABLE, detail, { cause });
  });
  return { user, source, userId, userCreatedAtMs: Number(createdAtMs) };
}

function readViewer(viewer: wire.Viewer | undefined, via: string): RecordingViewer {
  if (viewer === undefined) throw new StatusError(status.INVALID_ARGUMENT, 'the request names no viewer');
  return { ...viewer, userId: viewer.userId, via };
}

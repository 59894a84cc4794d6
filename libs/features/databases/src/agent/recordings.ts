/**
 * Assigns a recording to each connection. A recording costs a file and two signed segments, which is excessive for an
 * application that opens a connection per query. Once a user has opened many connections, further connections therefore
 * share a recording.
 */
import { BoundedMap } from '@xylem/base/bounded-map';
import { createRecordingId, StatementWriter } from '@xylem/recordings';
import type { Recorder, RecordingHeader } from '@xylem/recordings';
import type { AgentRecordings } from '@xylem/recordings/agent';
import type { StatementDestination } from '../statements/log.ts';
import type { JournalRecovery } from './journal-recovery.ts';

/** The size of each user's token bucket for unshared recordings. The bucket gains one token every `SHARING_MS`. */
const SEPARATE_RECORDINGS = 100;
/** A shared recording takes no more connections after this time or size. */
const SHARING_MS = 900_000;
const SHARING_BYTES = 8_388_608;
const MAX_USERS = 4_096;

export interface RecordedConnection extends StatementDestination {
  readonly id: string;
  /** Resolves when a root proxy has accepted the recording, or to an error if no root proxy accepts it. */
  readonly started: Promise<Error | undefined>;
  /** Call it when the connection is over. */
  leave(): void;
}

interface OpenRecording extends Pick<RecordedConnection, 'id' | 'writer' | 'started'> {
  readonly recording: Recorder;
  /** One callback per open connection. The callbacks are called if recording fails. */
  readonly members: Set<(message: string) => void>;
  connections: number;
  /** Set while further connections can join this recording. */
  sharing?: { readonly key: string; readonly timer: NodeJS.Timeout } | undefined;
}

type Session = Pick<RecordingHeader, 'user' | 'login' | 'address'>;

export class DatabaseRecordings {
  readonly #recordings: Pick<AgentRecordings, 'start' | 'finished'>;
  readonly #recovery: Pick<JournalRecovery, 'journal' | 'deliver'>;
  readonly #shared = new Map<string, OpenRecording>();
  /** Maps each user to the time at which their allowance of `SEPARATE_RECORDINGS` will be full again. */
  readonly #refilledAt = new BoundedMap<string, number>(MAX_USERS);

  constructor(
    recordings: Pick<AgentRecordings, 'start' | 'finished'>,
    recovery: Pick<JournalRecovery, 'journal' | 'deliver'>,
  ) {
    this.#recordings = recordings;
    this.#recovery = recovery;
  }

  /**
   * Adds a connection to a new or shared recording. Throws a user-facing error.
   *
   * @param proxy The root proxy to try first.
   */
  join(session: Session, proxy: string, onFailed: (message: string) => void): RecordedConnection {
    const key = JSON.stringify([session.user, session.login]);
    const open = this.#shared.get(key) ?? this.#start(session, proxy, key);
    const { id, recording, writer, started, members } = open;
    const connection = open.sharing && (open.connections += 1);
    members.add(onFailed);
    if (recording.bytes > SHARING_BYTES) this.#stopSharing(open);
    const leave = (): void => {
      members.delete(onFailed);
      if (members.size === 0 && open.sharing === undefined) void recording.end();
    };
    return { id, recording, writer, started, connection, leave };
  }

  /**
   * Closes all shared recordings to new connections. Resolves when the recordings started so far are stored or
   * abandoned.
   */
  finished(): Promise<void> {
    for (const open of this.#shared.values()) this.#stopSharing(open);
    return this.#recordings.finished();
  }

  #start(session: Session, proxy: string, key: string): OpenRecording {
    const startedAtMs = Date.now();
    const id = createRecordingId(startedAtMs);
    const recording = this.#recordings.start({ id, ...session, startedAtMs }, proxy, this.#recovery.journal);
    // Create the writer before calling `drained`, so that the first segment marks the recording as a database session.
    const writer = new StatementWriter(recording);
    const open: OpenRecording = {
      id,
      recording,
      writer,
      started: recording.drained(),
      members: new Set(),
      connections: 0,
    };
    void recording.finished.then(() => this.#recovery.deliver(id));
    void recording.failed.then((message) => {
      this.#stopSharing(open);
      for (const onFailed of open.members) onFailed(message);
    });
    const now = performance.now();
    const refilledAt = Math.max(now, this.#refilledAt.get(session.user) ?? 0) + SHARING_MS;
    if (refilledAt <= now + SEPARATE_RECORDINGS * SHARING_MS) this.#refilledAt.set(session.user, refilledAt);
    else {
      open.sharing = { key, timer: setTimeout(() => this.#stopSharing(open), SHARING_MS).unref() };
      this.#shared.set(key, open);
    }
    return open;
  }

  #stopSharing(open: OpenRecording): void {
    if (open.sharing === undefined) return;
    clearTimeout(open.sharing.timer);
    this.#shared.delete(open.sharing.key);
    open.sharing = undefined;
    if (open.members.size === 0) void open.recording.end();
  }
}

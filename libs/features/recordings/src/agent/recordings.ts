import type { AgentContext } from '@xylem/agent/feature';
import type { LeafPolicyCache } from '@xylem/agent/trust/leaf-policy';
import { Recorder } from '../index.ts';
import type { Journal, RecordingHeader } from '../index.ts';
import { RecordingUplink } from './uplink.ts';

export interface AgentRecordingsDeps extends Pick<AgentContext, 'tunnels' | 'own'> {
  readonly policy: Pick<LeafPolicyCache, 'latest'>;
  readonly onProblem: (detail: string) => void;
}

/** Why a request of a recorded session was refused, or its channel or connection was closed. */
export type RelayRefusal = Readonly<Record<'user' | 'node' | 'detail', string>>;

/** Maximum concurrent recordings. Bounds the memory used by segments that await upload. */
const MAX_RECORDINGS = 256;
/**
 * This many of the `MAX_RECORDINGS` are reserved for users with fewer than `SHARE_PER_USER` recordings, so that one
 * user's connection pool cannot lock the others out.
 */
const RESERVED_RECORDINGS = 64;
const SHARE_PER_USER = 8;

/** The recordings that the agent is making, or still has to deliver. */
export class AgentRecordings {
  readonly #deps: AgentRecordingsDeps;
  /** Maps each unfinished recording's `finished` promise to its user. */
  readonly #unfinished = new Map<Promise<void>, string>();

  constructor(deps: AgentRecordingsDeps) {
    this.#deps = deps;
  }

  /**
   * Starts a recording. Await the recorder's `drained` to learn whether a root proxy has accepted the recording. Throws
   * a user-facing error.
   *
   * @param proxy The root proxy to try first.
   */
  start(header: RecordingHeader, proxy: string, journal?: Journal): Recorder {
    const { tunnels, own, policy, onProblem } = this.#deps;
    this.#assertRoom(header.user);
    const uplink = new RecordingUplink(tunnels, proxy);
    const recorder = new Recorder({
      header,
      own,
      journal,
      recipients: () => policy.latest()?.policy.recordingRecipients ?? [],
      store: (batch) => uplink.store(batch),
      prepare: (batch) => uplink.prepare(batch),
      onLost: (detail) => onProblem(`recording ${header.id} of ${header.user} is incomplete: ${detail}`),
    });
    void recorder.failed.then(onProblem);
    this.#unfinished.set(recorder.finished, header.user);
    void recorder.finished.then(() => {
      uplink.close();
      this.#unfinished.delete(recorder.finished);
    });
    return recorder;
  }

  /** Resolves when all recordings started so far have been stored or abandoned. */
  async finished(): Promise<void> {
    await Promise.all(this.#unfinished.keys());
  }

  #assertRoom(user: string): void {
    const { size } = this.#unfinished;
    if (size < MAX_RECORDINGS - RESERVED_RECORDINGS) return;
    const problem = `the agent is already recording ${size} sessions`;
    const own = [...this.#unfinished.values()].filter((each) => each === user).length;
    if (own >= SHARE_PER_USER) throw new Error(`${problem}, of which ${own} are yours; close some of them`);
    if (size >= MAX_RECORDINGS) throw new Error(`${problem}; try again later`);
  }
}

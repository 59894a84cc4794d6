import type { Endpoint } from '../endpoint.ts';
import type { ResetReason } from '../outcome.ts';
import { ReplayBuffer } from './replay-buffer.ts';
import { ResumableEndpoint } from './resumable-endpoint.ts';
import type { ResumeRequest } from './resumable-endpoint.ts';
import type { DetachedConnection, ResumePath } from './resume-path.ts';
import type { ResumeScheduler } from './resume-scheduler.ts';

/** The client's end of a resumable connection. If it loses its lane, the scheduler resumes it on a new lane. */
export class ResumableClientEndpoint extends ResumableEndpoint implements DetachedConnection {
  readonly path: ResumePath;

  /**
   * @param recovered Set if `recoverDial` obtained the lane: the attempt number, and the bytes that the agent had
   * received.
   */
  constructor(lane: Endpoint, path: ResumePath, scheduler: ResumeScheduler, recovered?: ResumeRequest) {
    const buffer = new ReplayBuffer();
    if (recovered !== undefined) buffer.takeAttempt(recovered.attempt);
    super(lane, { detached: (detail) => scheduler.add(this, detail), active: () => scheduler.wake(this) }, buffer);
    this.path = path;
    // An agent that has restarted reports the early data as received, so this endpoint must not send it again. Only a
    // resume can discard those bytes, once they have been read from the local socket, so reset the lane to force one.
    if ((recovered?.receivedBytes ?? 0) > 0)
      lane.reset('tunnel-lost', 'the connection is being resumed on another lane');
  }

  /** Resets the connection and discards unacknowledged data, which is not retransmitted after a reset by the user. */
  override reset(reason: ResetReason, detail: string): void {
    this.close();
    super.reset(reason, detail);
  }
}

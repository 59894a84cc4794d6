import type { Endpoint } from '../endpoint.ts';
import type { ResetReason } from '../outcome.ts';
import { ResumableEndpoint } from './resumable-endpoint.ts';
import type { DetachedConnection, ResumePath } from './resume-path.ts';
import type { ResumeScheduler } from './resume-scheduler.ts';

/** The user's end of a resumable connection. After it has lost its lane, the scheduler finds it another. */
export class ResumableClientEndpoint extends ResumableEndpoint implements DetachedConnection {
  readonly path: ResumePath;

  constructor(lane: Endpoint, path: ResumePath, scheduler: ResumeScheduler) {
    super(lane, { detached: (detail) => scheduler.add(this, detail), active: () => scheduler.wake(this) });
    this.path = path;
  }

  /** Resets the connection and discards unacknowledged data, which is not retransmitted after a reset by the user. */
  override reset(reason: ResetReason, detail: string): void {
    this.close();
    super.reset(reason, detail);
  }
}

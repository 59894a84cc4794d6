import { existsSync } from 'node:fs';
import { readdir } from 'node:fs/promises';
import { basename, dirname } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { errorMessage, nextBackoffMs } from '@xylem/base';
import { Journal, recoverRecording } from '@xylem/recordings';
import type { AgentRecordingsDeps } from '@xylem/recordings/agent';
import { RecordingUplink } from '@xylem/recordings/agent';

const RETRY = { minMs: 250, maxMs: 30_000 } as const;

/** Delivers what is in the journal after a restart, or after a recorder has given up, for as long as that takes. */
export class JournalRecovery {
  readonly journal: Journal;
  readonly #deps: AgentRecordingsDeps;
  #isClosed = false;

  private constructor(path: string, deps: AgentRecordingsDeps) {
    this.journal = new Journal(path, deps.onProblem);
    this.#deps = deps;
  }

  static async open(path: string, deps: AgentRecordingsDeps): Promise<JournalRecovery> {
    const recovery = new JournalRecovery(path, deps);
    for (const id of await recovery.journal.load()) void recovery.deliver(id);
    for (const name of await readdir(dirname(path)).catch(() => [])) {
      const [, base, pid] = /^(.*)\.(\d+)$/.exec(name) ?? [];
      // A retired process was killed before it had delivered its journal.
      if (base === basename(path) && !existsSync(`/proc/${pid}`)) await JournalRecovery.open(`${path}.${pid}`, deps);
    }
    return recovery;
  }

  /** Moves the journal aside, so that the agent's next process does not end the recordings that are still running. */
  retire(): Promise<void> {
    return this.journal.addSuffix(`.${process.pid}`);
  }

  /** Never rejects. */
  async deliver(id: string): Promise<void> {
    const { tunnels, own, onProblem } = this.#deps;
    const uplink = new RecordingUplink(tunnels, '');
    let isReported = false;
    for (let waitMs: number = RETRY.minMs; !this.#isClosed; waitMs = nextBackoffMs(waitMs, RETRY)) {
      try {
        await recoverRecording(this.journal, id, own, (batch) => uplink.store(batch));
        break;
      } catch (error) {
        if (!isReported && waitMs === RETRY.maxMs)
          onProblem(`the end of recording ${id} is waiting in the journal: ${errorMessage(error)}`);
        isReported = waitMs === RETRY.maxMs;
        await delay(waitMs, undefined, { ref: false });
      }
    }
    uplink.close();
  }

  close(): Promise<void> {
    this.#isClosed = true;
    return this.journal.close();
  }
}

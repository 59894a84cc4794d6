/** Deliberate bugs in resumption and handover, which show that the checks can fail. */
import type { Clock, Random } from '@xylem/base';
import { ResumableConnections, ResumeScheduler } from '@xylem/connection';
import type { Violation } from '@xylem/simulator';
import { simulateResumption } from './run.ts';
import type { ResumptionCores } from './world.ts';

type Detached = Parameters<ResumeScheduler['add']>[0];
type Snapshot = ReturnType<ResumableConnections['snapshot']>[number];

class SeparateSchedulers extends ResumeScheduler {
  readonly #create: () => ResumeScheduler;

  constructor(clock: Clock, random: Random) {
    super(clock, random);
    this.#create = () => new ResumeScheduler(clock, random);
  }

  override add(connection: Detached, lostBy: string): void {
    this.#create().add(connection, lostBy);
  }
}

class DeafScheduler extends ResumeScheduler {
  override wake(): void {
    // The bug is that nothing happens.
  }
}

class SilentStandby extends ResumableConnections {
  override keep(...[id, owner, request, keeper]: Parameters<ResumableConnections['keep']>): void {
    super.keep(id, owner, request, { ready: () => undefined, gone: (...report) => keeper.gone(...report) });
  }
}

function handingOver(change: (snapshot: Snapshot) => Snapshot): Partial<ResumptionCores> {
  class Forgetful extends ResumableConnections {
    override snapshot(): Snapshot[] {
      return super.snapshot().map(change);
    }
  }
  return { Connections: Forgetful };
}

export const PLANTED_RESUMPTION_BUGS: Readonly<Record<string, Partial<ResumptionCores>>> = {
  'every connection retries alone': { Scheduler: SeparateSchedulers },
  "the user's data does not wake a connection": { Scheduler: DeafScheduler },
  "the node's data does not wake a connection": { Connections: SilentStandby },
  'a handover loses unacknowledged data': handingOver((snapshot) => ({ ...snapshot, unacked: [] })),
  'a handover loses the count of received bytes': handingOver((snapshot) => ({ ...snapshot, receivedBytes: 0 })),
  'a handover forgets a half-close': handingOver((snapshot) => ({ ...snapshot, hasReceivedEnd: false })),
};

/** Runs seeds from 1 until one violates an invariant, or `maxSeeds` have run. */
export async function detectPlantedResumptionBug(
  name: string,
  maxSeeds: number,
): Promise<{ seed: number; violation: Violation | undefined }> {
  for (let seed = 1; ; seed += 1) {
    const { violation } = await simulateResumption({ seed, cores: PLANTED_RESUMPTION_BUGS[name] ?? {} });
    if (violation !== undefined || seed >= maxSeeds) return { seed, violation };
  }
}

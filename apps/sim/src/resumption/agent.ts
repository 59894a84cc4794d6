import { UNKNOWN_CONNECTION, AgentStandbyChannel, ResumableEndpoint } from '@xylem/connection';
import type { ResumableConnections, ResumeFailure, ResumeRequest } from '@xylem/connection';
import { join } from './lane.ts';
import type { SimulatedLane } from './lane.ts';
import type { Program } from './program.ts';

const UNKNOWN: ResumeFailure = { kind: 'over', reason: 'peer-reset', detail: UNKNOWN_CONNECTION };
const idOf = (connection: Buffer): string => connection.toString('hex');

/** The agent's connection table, across its processes. */
export class SimulatedAgent {
  readonly #createTable: () => ResumableConnections;
  readonly #knowsStandby: boolean;
  readonly #nodes = new Map<string, Program>();
  #table: ResumableConnections;
  #parked: ReturnType<ResumableConnections['snapshot']> | undefined;

  /** @param knowsStandby False for an agent without standby channels, which cannot hand over either. */
  constructor(createTable: () => ResumableConnections, knowsStandby: boolean) {
    this.#createTable = createTable;
    this.#knowsStandby = knowsStandby;
    this.#table = createTable();
  }

  get isRunning(): boolean {
    return this.#parked === undefined;
  }

  begin(connection: Buffer, owner: string, lane: SimulatedLane, node: Program): void {
    this.#nodes.set(idOf(connection), node);
    node.attach(this.#table.begin(idOf(connection), owner, lane));
  }

  /** Returns the number of bytes that the agent has received, or the failure. */
  resume(connection: Buffer, owner: string, request: ResumeRequest, lane: SimulatedLane): number | ResumeFailure {
    const taken = this.#table.takeOver(idOf(connection), owner, request.attempt);
    if (taken === 'unknown') return UNKNOWN;
    if (taken === 'old') return { kind: 'retryable', detail: 'superseded' };
    taken.side.attach(lane, request.receivedBytes);
    return taken.receivedBytes;
  }

  openStandby(owner: string, lane: SimulatedLane): number | ResumeFailure {
    if (!this.#knowsStandby) return UNKNOWN;
    join(new ResumableEndpoint(lane), new AgentStandbyChannel(this.#table, owner, idOf));
    return 0;
  }

  /** Ends the process. Only the snapshot of its table remains. */
  park(): void {
    this.#parked = this.#table.snapshot();
    for (const node of this.#nodes.values()) node.attach(undefined);
  }

  /** Starts the next process. */
  collect(): void {
    this.#table = this.#createTable();
    for (const snapshot of this.#parked ?? []) this.#nodes.get(snapshot.id)?.attach(this.#table.restore(snapshot));
    this.#parked = undefined;
  }

  sweep(): void {
    if (this.isRunning) this.#table.sweep();
  }

  close(): void {
    this.#table.close('the simulation is over');
  }
}

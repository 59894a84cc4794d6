/** Copies the agent's own audit events to the audit log of a root proxy. */
import { setTimeout as delay } from 'node:timers/promises';
import { AGENT_EVENT_KINDS } from '@xylem/audit';
import type { AuditEntry, AuditLog } from '@xylem/audit';
import { backoffMs, errorMessage } from '@xylem/base';
import type { GrpcChannel } from '@xylem/grpc';
import { TunnelService } from '@xylem/wire';
import { AuditEventQueue } from './queue.ts';

export interface ReportTunnel {
  readonly proxy: string;
  readonly channel: Pick<GrpcChannel, 'upload'>;
}

export interface AuditReporterDeps {
  /** The agent's own audit log, which receives every event. */
  readonly local: Pick<AuditLog, 'record' | 'healthy'>;
  readonly queueFile: string;
  readonly tunnels: () => readonly ReportTunnel[];
  /** Called when delivery starts to fail, and again whenever the cause changes. */
  readonly onProblem: (detail: string) => void;
}

/** Events within this window share one call. */
const BATCH_WINDOW_MS = 100;
const CALL_MS = 5_000;
const RETRY = { minMs: 250, maxMs: 15_000 } as const;
/** Time allowed for delivery when the agent stops. */
const FLUSH_MS = 1_000;

export class AuditReporter implements Pick<AuditLog, 'record' | 'healthy'> {
  readonly #deps: AuditReporterDeps;
  readonly #queue: AuditEventQueue;
  readonly #closed = new AbortController();
  /** Ends the wait before the next call. */
  #wake = new AbortController();
  #running: Promise<void> | undefined;
  /** The root proxy that accepted the last call. Staying with it keeps the events in order. */
  #current = '';
  #problem: string | undefined;

  constructor(deps: AuditReporterDeps) {
    this.#deps = deps;
    this.#queue = new AuditEventQueue(deps.queueFile);
    this.#start();
  }

  get healthy(): boolean {
    return this.#deps.local.healthy;
  }

  record(entry: AuditEntry): void {
    this.#deps.local.record(entry);
    if (AGENT_EVENT_KINDS[entry.kind] === undefined) return;
    this.#queue.add(entry);
    this.#start();
  }

  /** Tries briefly to deliver what is queued. Call it while the tunnels are still open. */
  async flush(): Promise<void> {
    if (this.#running === undefined || this.#deps.tunnels().length === 0) return;
    this.#wake.abort();
    await Promise.race([this.#running, delay(FLUSH_MS, undefined, { ref: false })]);
  }

  /** Leaves the undelivered events to the agent's next process. */
  close(): void {
    this.#closed.abort();
    this.#wake.abort();
    this.#save(true);
  }

  #start(): void {
    if (!this.#queue.isEmpty && !this.#closed.signal.aborted) this.#running ??= this.#run();
  }

  async #run(): Promise<void> {
    for (let [waitMs, failures] = [BATCH_WINDOW_MS, 0]; !this.#queue.isEmpty;) {
      this.#wake = new AbortController();
      await delay(waitMs, undefined, { ref: false, signal: this.#wake.signal }).catch(() => undefined);
      const result = this.#closed.signal.aborted ? undefined : await this.#send();
      if (result === undefined || this.#closed.signal.aborted) return;
      if ('problem' in result) {
        waitMs = backoffMs(failures++, RETRY);
        this.#report(result.problem);
        this.#save(false);
      } else [waitMs, failures, this.#problem] = [Math.min(result.retryAfterMs, RETRY.maxMs), 0, undefined];
    }
    this.#save(false);
    this.#running = undefined;
  }

  /** Offers the oldest events to each root proxy in turn. */
  async #send(): Promise<{ readonly retryAfterMs: number } | { readonly problem: string }> {
    const isCurrent = ({ proxy }: ReportTunnel): number => Number(proxy === this.#current);
    let waitMs = Infinity;
    let problem = 'the agent is not connected to a root proxy';
    for (const { proxy, channel } of this.#deps.tunnels().toSorted((a, b) => isCurrent(b) - isCurrent(a))) {
      const events = this.#queue.peek();
      try {
        const { accepted, retryAfterMs } = await channel.upload(TunnelService.storeAuditEvents, { events }, CALL_MS);
        this.#current = proxy;
        this.#queue.acknowledge(Math.min(accepted, events.length));
        if (accepted >= events.length) return { retryAfterMs: 0 };
        // Each root proxy has its own quota, based on the connections that it has carried, so try the next root proxy
        // too.
        waitMs = Math.min(waitMs, Math.max(retryAfterMs, RETRY.minMs));
      } catch (error) {
        problem = `root proxy ${proxy} failed: ${errorMessage(error)}`;
      }
    }
    return waitMs === Infinity ? { problem } : { retryAfterMs: waitMs };
  }

  #save(isFinal: boolean): void {
    try {
      this.#queue.save(isFinal);
    } catch (error) {
      if (isFinal)
        this.#report(`cannot save the undelivered audit events for the agent's next start: ${errorMessage(error)}`);
    }
  }

  #report(problem: string): void {
    if (problem !== this.#problem) this.#deps.onProblem(problem);
    this.#problem = problem;
  }
}

/**
 * Checks for problems and notifies the receivers of changes. Each registry keeps a short-lived report of its own health
 * in the store. Only one registry runs the remaining checks and sends notifications: the one that has reported for
 * longest, preferring those with a connected root proxy.
 */
import { errorMessage, findJsonExcess } from '@xylem/base';
import type { JsonResponse } from '@xylem/grpc/json';
import { EVENT } from '@xylem/service';
import type { Telemetry } from '@xylem/service';
import { checkRegistryHealth, couldNotCheck, isProblemId, listOccurrences, runChecks } from '@xylem/status/problems';
import type { Call, Occurrence, Sources } from '@xylem/status/problems';
import { AdminService } from '@xylem/wire/admin';
import * as z from 'zod';
import type { RegistrySettings } from '../../config.ts';
import { Collection, jsonDecoder } from '../../store/collection.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { ProblemDebouncer, createHiddenTest, keyOf } from './debouncer.ts';
import { describeProblems } from './messages.ts';
import { ANNOUNCED_PREFIX } from '../../store/records/receiver-record.ts';
import type { ReceiverRecord } from '../../store/records/receiver-record.ts';
import type { Receivers } from './receivers.ts';

interface ProblemNotifierDeps {
  readonly settings: RegistrySettings;
  readonly telemetry: Telemetry;
  readonly store: RegistryStore;
  readonly receivers: Receivers;
  readonly sources: Sources & { readonly registry: Call };
  /** Whether the store was rolled back, and may therefore hold receivers that were removed. */
  readonly isRolledBack: () => boolean;
  /** Returns the machines, as `site/agent`, that are expected to go offline. */
  readonly listEphemeralMachines: () => readonly string[];
  readonly hasRootProxy: () => boolean;
  /** Calls CheckLiveState at a root proxy. */
  readonly askRootProxy: () => Promise<JsonResponse>;
}

/** The problems already announced to each receiver, by receiver name. */
interface Announcements {
  read(name: string): Promise<{ readonly record: Occurrence[] | undefined }>;
  put(name: string, known: Occurrence[]): Promise<void>;
}

function createMemoryAnnouncements(): Announcements {
  const records = new Map<string, Occurrence[]>();
  return {
    read: (name) => Promise.resolve({ record: records.get(name) }),
    put: (name, known) => Promise.resolve(void records.set(name, known)),
  };
}

const REPORTS_PREFIX = '/xylem/notifications/reports/';
const DEFAULT_INTERVAL_MS = 30_000;
const MIN_REPORT_TTL_MS = 5_000;
/** Number of checks between retries of a receiver that has failed. */
const RETRY_CHECKS = 10;
/** Size limits on a root proxy's response, which is untrusted. */
const MAX_ANSWER = { length: 2 * 1024 * 1024, values: 50_000 } as const;

/** Drops unknown problem IDs, which come from a later release. */
const occurrences = z
  .array(z.object({ problem: z.string(), subject: z.string(), text: z.string().default('') }))
  .transform((all) => all.flatMap(({ problem, ...rest }) => (isProblemId(problem) ? bound({ problem, ...rest }) : [])));
const report = z.object({
  registry: z.string(),
  sinceMs: z.number(),
  hasRootProxy: z.boolean(),
  problems: occurrences,
});
const decodeLiveState = jsonDecoder(z.object({ problems: occurrences, incomplete: z.array(z.string()) }));

/** Truncates and sanitizes an occurrence. Applied to every source, so that the same subject always compares equal. */
function bound({ problem, subject, text }: Occurrence): Occurrence {
  return { problem, subject: subject.slice(0, 127).replaceAll(/[^ -~]|["\\]/g, '?'), text: text.slice(0, 500) };
}

export class ProblemNotifier {
  readonly #deps: ProblemNotifierDeps;
  readonly #intervalMs: number;
  readonly #reports: Collection<z.output<typeof report>>;
  readonly #announced: Collection<Occurrence[]>;
  /** The names of the receivers with a delivery in progress, for each `Announcements` instance. */
  readonly #busy = new Map<Announcements, Set<string>>();
  /** Store failures, such as a full disk, are tracked in memory, because they cannot be recorded in the store. */
  readonly #storeFailure = { debouncer: new ProblemDebouncer([]), announced: createMemoryAnnouncements() };
  /** Set only while this registry is the elected sender of notifications. */
  #debouncer: ProblemDebouncer | undefined;
  #checks = 0;
  #timer: NodeJS.Timeout | undefined;

  constructor(deps: ProblemNotifierDeps) {
    this.#deps = deps;
    this.#intervalMs = deps.settings.notifications?.intervalMs ?? DEFAULT_INTERVAL_MS;
    this.#reports = new Collection(deps.store, REPORTS_PREFIX, jsonDecoder(report));
    this.#announced = new Collection(deps.store, ANNOUNCED_PREFIX, jsonDecoder(occurrences));
    const run = async (): Promise<void> => {
      await this.#check().catch(this.#logFailure);
      this.#timer?.refresh();
    };
    this.#timer = setTimeout(() => void run(), this.#intervalMs).unref();
  }

  close(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
  }

  async #check(): Promise<void> {
    const { settings, receivers, sources, isRolledBack } = this.#deps;
    this.#checks += 1;
    const subscribers = receivers.subscribedTo('problems');
    const reports = subscribers.length === 0 || isRolledBack() ? [] : await this.#exchangeReports();
    const sender = reports.find(({ hasRootProxy }) => hasRootProxy) ?? reports[0];
    if (sender?.registry !== settings.id) {
      this.#debouncer = undefined;
      return;
    }
    this.#debouncer ??= new ProblemDebouncer((await this.#announced.list()).flat());
    const findings = [...(await runChecks('notifications', sources, ['health']))];
    const live = await this.#fetchLiveState().catch((error: unknown) => {
      findings.push(couldNotCheck('mesh', error), couldNotCheck('upgrades', error));
      return { problems: [], incomplete: [] };
    });
    const ephemeral = this.#deps
      .listEphemeralMachines()
      .map((subject) => bound({ problem: 'machine-offline', subject, text: '' }));
    const found = [
      ...reports.flatMap(({ problems }) => problems),
      ...listOccurrences(findings).map(bound),
      ...subtract(live.problems, ephemeral),
    ];
    const active = this.#debouncer.update(found, createHiddenTest(found, live.incomplete));
    this.#notifyAll(this.#announced, active, found);
  }

  #notifyAll(announcements: Announcements, active: readonly Occurrence[], found: readonly Occurrence[]): void {
    const busy = this.#busy.getOrInsert(announcements, new Set());
    for (const receiver of this.#deps.receivers.subscribedTo('problems').filter(({ name }) => !busy.has(name))) {
      busy.add(receiver.name);
      void this.#notify(receiver, announcements, active, found)
        .catch(this.#logFailure)
        .finally(() => busy.delete(receiver.name));
    }
  }

  #trackStoreFailure(found: readonly Occurrence[]): void {
    const { debouncer, announced } = this.#storeFailure;
    const active = debouncer.update(found, () => false);
    this.#notifyAll(announced, active, found);
  }

  /** Stores this registry's report, and returns those of all running registries, oldest first. */
  async #exchangeReports(): Promise<z.output<typeof report>[]> {
    const { settings, sources, hasRootProxy } = this.#deps;
    const problems = listOccurrences(checkRegistryHealth(await sources.registry(AdminService.getHealth, {})));
    try {
      const sinceMs = (await this.#reports.find(settings.id))?.record.sinceMs ?? Date.now();
      const own = { registry: settings.id, sinceMs, hasRootProxy: hasRootProxy(), problems };
      await this.#reports.put(settings.id, own, Math.max(MIN_REPORT_TTL_MS, 3 * this.#intervalMs));
    } catch (error) {
      // Registries cannot elect a sender without the store, so the current sender reports the store failure.
      const failure = problems.find(({ problem }) => problem === 'registry-failure');
      const text = failure?.text ?? `${errorMessage(error)}; run: xylem doctor`;
      if (this.#debouncer !== undefined)
        this.#trackStoreFailure([bound({ problem: 'registry-failure', subject: `${settings.id} (store)`, text })]);
      throw error;
    }
    this.#trackStoreFailure([]);
    return (await this.#reports.list()).sort((a, b) => a.sinceMs - b.sinceMs);
  }

  async #fetchLiveState(): Promise<NonNullable<ReturnType<typeof decodeLiveState>>> {
    const { hasRootProxy, askRootProxy } = this.#deps;
    if (!hasRootProxy()) throw new Error('no root proxy is connected to a registry; start one, or upgrade it');
    const { status, text } = await askRootProxy();
    const isSmall = text.length <= MAX_ANSWER.length && findJsonExcess(text, MAX_ANSWER.values) === undefined;
    const live = isSmall ? decodeLiveState(text) : undefined;
    if (live !== undefined) return live;
    throw new Error(
      `a root proxy did not list its problems (HTTP ${status}); upgrade the root proxies, or see their logs`,
    );
  }

  /**
   * Sends a receiver the changed problems. They are marked as announced only after delivery, so that a later check
   * retries a failed message.
   */
  async #notify(
    receiver: ReceiverRecord,
    announcements: Announcements,
    active: readonly Occurrence[],
    found: readonly Occurrence[],
  ): Promise<void> {
    const { receivers } = this.#deps;
    const { name, createdAtMs, failure } = receiver;
    if (failure !== '' && this.#checks % RETRY_CHECKS !== 0) return;
    const { record: announced = [] } = await announcements.read(name);
    // Announce only problems that this check found. `active` also includes problems that are gone but not yet marked
    // resolved.
    const started = subtract(active, [...announced, ...subtract(active, found)]).filter(
      ({ problem, subject }) => problem !== 'notification-failed' || subject !== name,
    );
    const resolved = subtract(announced, active);
    if (started.length + resolved.length === 0) return;
    const isDelivered = await receivers.send(receiver, describeProblems(started, resolved));
    const known = [...subtract(announced, resolved), ...started.map((each) => ({ ...each, text: '' }))];
    if (isDelivered && receivers.records.peek(name)?.createdAtMs === createdAtMs) await announcements.put(name, known);
  }

  readonly #logFailure = (error: unknown): void => {
    if (this.#timer !== undefined)
      this.#deps.telemetry.log.warn(EVENT.notificationFailed, { detail: errorMessage(error) });
  };
}

function subtract(all: readonly Occurrence[], others: readonly Occurrence[]): readonly Occurrence[] {
  const keys = new Set(others.map(keyOf));
  return all.filter((occurrence) => !keys.has(keyOf(occurrence)));
}

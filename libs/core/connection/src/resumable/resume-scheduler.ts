import type { Clock, Instant, Random } from '@xylem/base';
import type { ResetReason } from '../outcome.ts';
import { ResumeGroup } from './resume-group.ts';
import type { ResumeAttempt } from './resume-group.ts';
import { ResumePacer } from './resume-pacer.ts';
import type { DetachedConnection } from './resume-path.ts';

/**
 * Minimum pause before the next idle connection on standby resumes. The pause is also at least `STANDBY_PAUSE_FACTOR`
 * times the duration of the last attempt.
 */
const STANDBY_PAUSE_MS = 100;
const STANDBY_PAUSE_FACTOR = 4;
/** Pause before the next idle connection on standby resumes, if the last attempt failed. */
const STANDBY_RETRY_MS = 5_000;

interface Route {
  readonly name: string;
  /** The groups by name, in round-robin order. */
  readonly groups: Map<string, ResumeGroup>;
  readonly pacer: ResumePacer;
  /** No connection on standby resumes before this instant. */
  standbyNotBefore: Instant;
  timer: { readonly at: Instant; readonly cancel: () => void } | undefined;
}

/**
 * Resumes all connections of a process that have lost their lanes. It sends one probe at a time on each route, however
 * many connections are waiting, and then resumes the connections that have data. Idle connections wait on a standby
 * channel. They resume one at a time when nothing else is waiting, so that root proxies list and audit them again.
 */
export class ResumeScheduler {
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #routes = new Map<string, Route>();
  #closed: { readonly reason: ResetReason; readonly detail: string } | undefined;

  constructor(clock: Clock, random: Random) {
    this.#clock = clock;
    this.#random = random;
  }

  /** Manages a detached connection until the connection has a lane again or has been reset. */
  add(connection: DetachedConnection, lostBy: string): void {
    if (this.#closed !== undefined) return connection.abort(this.#closed.reason, this.#closed.detail);
    const { path } = connection;
    const route = this.#routes.get(path.route) ?? this.#createRoute(path.route);
    const group = route.groups.get(path.group) ?? new ResumeGroup(this.#clock, () => this.#runAt(route));
    route.groups.set(path.group, group);
    group.add(connection, lostBy);
    this.#runAt(route);
  }

  /** Reports that a detached connection now has something to send. */
  wake({ path }: DetachedConnection): void {
    const route = this.#routes.get(path.route);
    if (route?.groups.get(path.group)?.wake(path.connection.toString('hex')) === true) this.#runAt(route);
  }

  /** Resets all detached connections, and any connection that loses its lane later. */
  close(reason: ResetReason, detail: string): void {
    this.#closed ??= { reason, detail };
    for (const route of this.#routes.values()) {
      for (const group of route.groups.values()) group.abortAll(reason, detail);
      route.timer?.cancel();
    }
    this.#routes.clear();
  }

  #createRoute(name: string): Route {
    const pacer = new ResumePacer(this.#random);
    const route = { name, groups: new Map(), pacer, standbyNotBefore: -Infinity, timer: undefined };
    this.#routes.set(name, route);
    return route;
  }

  /** Schedules a run. It is never immediate, so that lanes that fail together are queued together. */
  #runAt(route: Route, at: Instant = this.#clock.now()): void {
    if (this.#routes.get(route.name) !== route || (route.timer !== undefined && route.timer.at <= at)) return;
    route.timer?.cancel();
    const run = (): void => {
      route.timer = undefined;
      this.#run(route);
    };
    route.timer = { at, cancel: this.#clock.at(at, run) };
  }

  #run(route: Route): void {
    const { groups, pacer } = route;
    for (const [name, group] of groups) if (group.isEmpty) groups.delete(name);
    if (groups.size === 0 && pacer.running === 0) return void this.#routes.delete(route.name);
    const now = this.#clock.now();
    if (now < pacer.notBefore) return this.#runAt(route, pacer.notBefore);
    while (pacer.hasRoom) {
      const hasStarted =
        this.#startNext(route, (group) => group.nextUrgent()) || this.#startNext(route, (group) => group.nextUnkept());
      if (!hasStarted) break;
    }
    if (pacer.running > 0) return;
    if (now < route.standbyNotBefore) this.#runAt(route, route.standbyNotBefore);
    else this.#startNext(route, (group) => group.nextKept());
  }

  /** Starts an attempt of the first group that has one, and moves that group to the back. */
  #startNext(route: Route, next: (group: ResumeGroup) => ResumeAttempt | undefined): boolean {
    for (const [name, group] of route.groups) {
      const attempt = next(group);
      if (attempt === undefined) continue;
      route.groups.delete(name);
      route.groups.set(name, group);
      void this.#attempt(route, group, attempt);
      return true;
    }
    return false;
  }

  async #attempt(route: Route, group: ResumeGroup, attempt: ResumeAttempt): Promise<void> {
    const { pacer } = route;
    const startedAt = this.#clock.now();
    pacer.running += 1;
    const failure = await attempt();
    pacer.running -= 1;
    const now = this.#clock.now();
    if (failure?.kind === 'retryable') {
      pacer.failed(startedAt, now);
      route.standbyNotBefore = now + STANDBY_RETRY_MS;
      // Measure the other groups' timeouts from the route's last success, because a failure for one target does not
      // mean that other targets would fail.
      for (const other of route.groups.values())
        other.expire(other === group ? group.succeededAt : pacer.succeededAt, failure);
    } else {
      // A final refusal also shows that the route works.
      pacer.succeeded(now);
      group.succeededAt = now;
      route.standbyNotBefore = now + Math.max(STANDBY_PAUSE_MS, STANDBY_PAUSE_FACTOR * (now - startedAt));
    }
    this.#runAt(route);
  }
}

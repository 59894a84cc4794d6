import { messageOf } from '@xylem/base';
import { assertSame } from '../joining/enrolment.ts';
import type { StandingWay } from '../joining/enrolment.ts';
import { EnrolmentError } from '../joining/enrolment-error.ts';
import { readIdentityFacts, readIdentityFolder } from './identity-folder.ts';
import type { EnrolmentAddress, IdentityFacts, StoredIdentity } from './identity-folder.ts';
import { Renewer } from './renewer.ts';
import type { TlsMaterial } from './tls-material.ts';
import type { TlsSource } from './tls-source.ts';

/** Lifecycle events of an identity, for logs and metrics. `detail` is one line and contains no secrets. */
export type IdentityNews =
  | { readonly kind: 'renewed'; readonly facts: IdentityFacts }
  /** Another process installed a new version in the directory, for example by rejoining. */
  | { readonly kind: 'replaced'; readonly facts: IdentityFacts }
  | { readonly kind: 'renewal-failed'; readonly detail: string }
  /** The identity was revoked or replaced, and stops working when its certificate expires. */
  | { readonly kind: 'renewal-refused'; readonly detail: string }
  /** The renewal is overdue or was refused. Reported once per certificate. */
  | { readonly kind: 'alarm-raised'; readonly detail: string; readonly remainingMs: number }
  | { readonly kind: 'alarm-cleared' }
  | { readonly kind: 'expired' }
  /** The renewed certificate is in use but could not be written to disk. A `saved` event follows once it is. */
  | { readonly kind: 'unsaved'; readonly detail: string }
  | { readonly kind: 'saved' }
  /** The directory's contents are unusable. The previous version stays in use. */
  | { readonly kind: 'folder-broken'; readonly detail: string };

export interface IdentityKeeperOptions {
  /** A directory that contains an identity. */
  readonly directory: string;
  /** Returns the enrolment addresses to try, in order. Called before each renewal. */
  readonly addresses: () => readonly EnrolmentAddress[];
  readonly onNews: (news: IdentityNews) => void;
  /** An existing renewer for this directory, whose in-memory state is reused. */
  readonly renewer?: Renewer;
}

/** State of the current certificate. Times are on the monotonic clock. */
interface Life {
  readonly lifetimeMs: number;
  readonly takenAt: number;
  /**
   * Expiry time. Moves earlier if the wall clock jumps forward, but never later, since peers' clocks are unaffected.
   */
  endsAt: number;
  isOver: boolean;
  isAlarmed: boolean;
  /** Why the last renewal attempt failed. */
  failure: string | undefined;
}

/** Renewal happens at half the lifetime, within a random window of this fraction of the lifetime. */
const JITTER = 0.1;
/** The alarm is raised when this share of the lifetime is left. */
const ALARM_SHARE = 1 / 3;
/** A service that starts with an old certificate has this long to renew it before the alarm. */
const ALARM_GRACE_MS = 10_000;
/** Initial and maximum delay of the exponential backoff after a failed renewal. */
const RETRY_MS = { first: 500, last: 30_000 } as const;
/**
 * Minimum interval and jitter for renewals triggered by a trust change, so that a malicious peer cannot force constant
 * renewals.
 */
const ADVICE_MS = { rest: 10_000, spread: 5_000 } as const;
/** Caps every delay at this fraction of the lifetime, so that short-lived certificates are retried in time. */
const PAUSE_SHARE = 1 / 10;
/** Maximum interval between checks of the directory and the wall clock. */
const LOOK_INTERVAL_MS = 2_000;

/**
 * Renews a joined identity automatically and serves as its service's TlsSource. The constructor throws a KeyFileError
 * if the directory is unusable.
 */
export class IdentityKeeper implements TlsSource {
  readonly #options: IdentityKeeperOptions;
  readonly #listeners = new Set<(material: TlsMaterial) => void>();
  readonly #renewer: Renewer;
  #stored: StoredIdentity;
  #life: Life;
  /** Time of the next renewal. Undefined during a renewal and after a permanent rejection. */
  #renewAt: number | undefined;
  #isRenewing = false;
  /** Whether a trust change was reported during a renewal, whose response may predate the change. */
  #isAdvised = false;
  /** Number of consecutive failed renewals of this certificate. */
  #failures = 0;
  #timer: NodeJS.Timeout | undefined;
  #standing: StandingWay | undefined;
  #lastProblem = '';
  #closed = false;

  constructor(options: IdentityKeeperOptions) {
    this.#options = options;
    this.#renewer = options.renewer ?? new Renewer(options.directory);
    this.#stored = this.#renewer.unsaved?.current ?? readIdentityFolder(options.directory);
    this.#reportUnsaved();
    this.#life = this.#begin();
    this.#look();
  }

  current(): TlsMaterial {
    return this.#stored.material;
  }

  onChange(listener: (material: TlsMaterial) => void): () => void {
    const entry = (material: TlsMaterial): void => listener(material);
    this.#listeners.add(entry);
    return () => void this.#listeners.delete(entry);
  }

  notAfterMs(): number {
    return this.#stored.facts.notAfterMs;
  }

  facts(): IdentityFacts {
    return this.#stored.facts;
  }

  /** Whether the certificate is past two thirds of its lifetime, or its renewal was refused. */
  isAlarmed(): boolean {
    return this.#life.isAlarmed;
  }

  /** Sets a transport over an existing connection, which renewals try before the enrolment addresses. */
  renewThrough(standing: StandingWay): void {
    this.#standing = standing;
  }

  /** Schedules an early renewal if `generation` is newer than the stored trust bundle. */
  trustChanged(generation: number): void {
    if (generation <= this.#stored.facts.trustGeneration) return;
    if (this.#isRenewing) this.#isAdvised = true;
    else this.#hurry();
  }

  /** Stops renewing. Idempotent. The next process to open the directory completes any pending renewal. */
  close(): void {
    this.#closed = true;
    clearTimeout(this.#timer);
  }

  /** Schedules the renewal of the stored certificate and returns its initial state. */
  #begin(): Life {
    const { issuedAtMs, notAfterMs } = this.#stored.facts;
    const lifetimeMs = Math.max(1, notAfterMs - issuedAtMs);
    const takenAt = performance.now();
    // With clock skew, the remaining time could otherwise exceed the lifetime.
    const endsAt = takenAt + Math.min(Math.max(0, notAfterMs - Date.now()), lifetimeMs);
    const share = 0.5 + JITTER * (Math.random() - 0.5);
    this.#renewAt = endsAt - lifetimeMs * share;
    this.#failures = 0;
    return { lifetimeMs, takenAt, endsAt, isOver: false, isAlarmed: false, failure: undefined };
  }

  #taken(kind: 'renewed' | 'replaced'): void {
    const { isAlarmed } = this.#life;
    this.#life = this.#begin();
    this.#options.onNews({ kind, facts: this.#stored.facts });
    if (isAlarmed) this.#options.onNews({ kind: 'alarm-cleared' });
    for (const listener of [...this.#listeners]) listener(this.#stored.material);
  }

  /** Runs everything that is due and schedules the next check. */
  readonly #look = (): void => {
    if (this.#closed) return;
    if (!this.#isRenewing) {
      this.#lookAtFolder();
      if (this.#renewer.save()) this.#options.onNews({ kind: 'saved' });
    }
    this.#followClock();
    const life = this.#life;
    const now = performance.now();
    const alarmAt = Math.max(life.endsAt - life.lifetimeMs * ALARM_SHARE, life.takenAt + this.#pause(ALARM_GRACE_MS));
    if (now >= alarmAt) this.#raiseAlarm();
    if (now >= life.endsAt && !life.isOver) {
      life.isOver = true;
      this.#options.onNews({ kind: 'expired' });
    }
    if (this.#renewAt !== undefined && now >= this.#renewAt) void this.#renew();
    const due = [this.#renewAt ?? Infinity, alarmAt, life.endsAt].filter((at) => at > now);
    clearTimeout(this.#timer);
    this.#timer = setTimeout(this.#look, Math.ceil(Math.min(LOOK_INTERVAL_MS, ...due.map((at) => at - now)))).unref();
  };

  #raiseAlarm(): void {
    const life = this.#life;
    if (life.isAlarmed) return;
    life.isAlarmed = true;
    const remainingMs = Math.max(0, Math.round(life.endsAt - performance.now()));
    const detail = life.failure ?? 'the renewal request has not been answered';
    this.#options.onNews({ kind: 'alarm-raised', detail, remainingMs });
  }

  #followClock(): void {
    const life = this.#life;
    const endsAt = performance.now() + Math.max(0, this.#stored.facts.notAfterMs - Date.now());
    const earlierMs = life.endsAt - endsAt;
    if (earlierMs <= 0) return;
    life.endsAt = endsAt;
    if (this.#renewAt !== undefined && this.#failures === 0) this.#renewAt -= earlierMs;
  }

  /** Brings the renewal forward, unless a retry is already scheduled, whose delay the registry may have requested. */
  #hurry(): void {
    if (this.#renewAt === undefined || this.#failures > 0) return;
    const spreadMs = this.#pause(ADVICE_MS.spread) * Math.random();
    const restedAt = this.#life.takenAt + this.#pause(ADVICE_MS.rest);
    this.#renewAt = Math.min(this.#renewAt, Math.max(performance.now(), restedAt) + spreadMs);
    this.#look();
  }

  #pause(mostMs: number): number {
    return Math.min(mostMs, this.#life.lifetimeMs * PAUSE_SHARE);
  }

  async #renew(): Promise<void> {
    const { addresses, onNews } = this.#options;
    const wasUnsaved = this.#renewer.unsaved !== undefined;
    this.#renewAt = undefined;
    this.#isRenewing = true;
    try {
      this.#stored = await this.#renewer.renew(addresses(), this.#stored.facts, this.#standing);
    } catch (error) {
      this.#isRenewing = false;
      if (!this.#closed) this.#failed(error);
      return;
    }
    this.#isRenewing = false;
    if (this.#closed) return;
    this.#taken('renewed');
    this.#reportUnsaved();
    if (wasUnsaved && this.#renewer.unsaved === undefined) onNews({ kind: 'saved' });
    // Enforce a minimum delay: with a wrong wall clock, the new certificate may already appear expired.
    this.#renewAt = Math.max(this.#renewAt ?? 0, performance.now() + this.#pause(RETRY_MS.last));
    if (this.#isAdvised) this.#hurry();
    this.#isAdvised = false;
    this.#look();
  }

  #reportUnsaved(): void {
    const cause = this.#renewer.unsaved?.cause;
    if (cause === undefined) return;
    const detail = `cannot save the renewed certificate: ${cause}; renewals continue in memory; free space on that disk or repair it`;
    this.#options.onNews({ kind: 'unsaved', detail });
  }

  #failed(error: unknown): void {
    const { onNews } = this.#options;
    const text = messageOf(error);
    const detail = error instanceof EnrolmentError && error.remedy !== '' ? `${text}; ${error.remedy}` : text;
    this.#life.failure = detail;
    if (error instanceof EnrolmentError && error.final) {
      onNews({ kind: 'renewal-refused', detail });
      this.#raiseAlarm();
    } else {
      onNews({ kind: 'renewal-failed', detail });
      const ceilingMs = Math.min(this.#pause(RETRY_MS.last), RETRY_MS.first * 2 ** this.#failures);
      // Wait at least half the ceiling, so that immediate failures cannot cause a busy loop.
      const pauseMs = ceilingMs * (0.5 + 0.5 * Math.random());
      const askedMs = error instanceof EnrolmentError ? this.#pause(Math.min(error.retryAfterMs, RETRY_MS.last)) : 0;
      this.#renewAt = performance.now() + Math.max(pauseMs, askedMs);
      this.#failures += 1;
    }
    this.#look();
  }

  #lookAtFolder(): void {
    const { directory, onNews } = this.#options;
    try {
      const facts = readIdentityFacts(directory);
      const { facts: known, material } = this.#renewer.unsaved?.onDisk ?? this.#stored;
      if (facts === undefined || sameVersion(facts, known)) return;
      const found = readIdentityFolder(directory);
      assertSame(directory, found.facts, known);
      this.#lastProblem = '';
      if (found.material.cert === material.cert || found.material.cert === this.#stored.material.cert) return;
      this.#renewer.discard();
      this.#stored = found;
    } catch (error) {
      const detail = messageOf(error);
      if (detail !== this.#lastProblem) onNews({ kind: 'folder-broken', detail });
      this.#lastProblem = detail;
      return;
    }
    this.#taken('replaced');
  }
}

function sameVersion(a: IdentityFacts, b: IdentityFacts): boolean {
  return a.generation === b.generation && a.issuedAtMs === b.issuedAtMs && a.notAfterMs === b.notAfterMs;
}

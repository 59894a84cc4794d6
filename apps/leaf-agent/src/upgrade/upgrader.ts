import { randomBytes } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { compareVersions } from '@xylem/base/versions';
import type { OwnerGate } from '@xylem/agent/owner/gate';
import { errorMessage, formatTarget } from '@xylem/base';
import type { Target } from '@xylem/base';
import type { GrpcChannel } from '@xylem/grpc';
import { EVENT } from '@xylem/service';
import type { Telemetry } from '@xylem/service';
import { ownExecutablePlatform } from '@xylem/service/executables';
import { VERSION } from '@xylem/service/version';
import type { StatementVerifier, UpgradeOrderStatement } from '@xylem/pki/statements';
import { makeDirectory } from '@xylem/platform';
import type { tunnel } from '@xylem/wire';
import { ACTIVE_UPGRADE_PHASES, MAX_SESSION_EXAMPLES, ReleaseFileService } from '@xylem/wire/upgrade';
import { VerificationBackoff } from '../trust/gossip-verification.ts';
import { downloadBuild } from './download.ts';
import type { ReleaseSource } from './download.ts';
import { checkStart } from './start-check.ts';
import { UpgradeDirectory } from './upgrade-directory.ts';
import type { UpgradeState } from './upgrade-directory.ts';

export interface UpgraderDeps {
  readonly leaf: string;
  readonly agent: string;
  readonly identityDirectory: string;
  /** Whether this process is a new build that has yet to prove that it can connect. */
  readonly isTrial: boolean;
  readonly verifier: Pick<StatementVerifier, 'upgradeOrder'>;
  readonly owner: Pick<OwnerGate, 'findUpgradeRefusal'>;
  readonly log: Pick<Telemetry['log'], 'info' | 'warn'>;
  readonly tunnels: () => readonly { readonly proxy: string; readonly channel: Pick<GrpcChannel, 'unary'> }[];
  /** Reports whether the agent has a tunnel and a verified policy, which it needs to serve users. */
  readonly isServing: () => boolean;
  readonly report: (status: tunnel.UpgradeStatus) => void;
  /** Lists the sessions whose protocol the agent terminates. They last at most `sessionDeadlineMs` after an upgrade. */
  readonly listSessions: () => readonly (Target & { readonly user: string })[];
  readonly sessionDeadlineMs: number;
  /** Hands the connections over, after which the supervisor starts the new build. */
  readonly restart: (isDowngrade?: boolean) => void;
}

const READ_MS = 30_000;
/** Timeout for downloading each tenth of the file. */
const DOWNLOAD_MS = 3_600_000;
/** How long a new build must stay connected to pass its trial. It is capped at a quarter of the reconnect timeout. */
const SETTLE_MS = 10_000;
const POLL_MS = 100;
const SESSIONS_INTERVAL_MS = 2_000;

/** Carries out signed upgrade orders, and confirms an upgrade once the new build has stayed connected. */
export class AgentUpgrader {
  readonly #deps: UpgraderDeps;
  readonly #directory: UpgradeDirectory;
  readonly #backoff = new VerificationBackoff();
  readonly #stopped = new AbortController();
  readonly #timer = setInterval(() => this.#reportSessions(), SESSIONS_INTERVAL_MS).unref();
  #status: tunnel.UpgradeStatus;

  constructor(deps: UpgraderDeps) {
    this.#deps = deps;
    this.#directory = new UpgradeDirectory(deps.identityDirectory);
    const state = this.#directory.read();
    const trial = deps.isTrial ? state.trial : undefined;
    const {
      nonce = '',
      phase = '',
      detail = '',
    } = (trial ? { ...trial, phase: 'verifying', detail: '' } : state.outcome) ?? {};
    const platform = ownExecutablePlatform() ?? '';
    const obstacle = platform === '' ? `no executable is built for ${process.platform}-${process.arch}` : '';
    const { installedVersion } = state;
    this.#status = { obstacle, platform, nonce: createNonce(), orderNonce: nonce, phase, detail, installedVersion };
    if (trial !== undefined) void this.#confirm(state, trial).catch((error: unknown) => this.#fail(error));
  }

  get status(): tunnel.UpgradeStatus {
    return this.#status;
  }

  /** Verifies an order and starts the upgrade in the background. Never rejects. */
  async receive({ statement, release }: tunnel.UpgradeOrder): Promise<void> {
    if (this.#isBusy() || this.#backoff.ignores(performance.now())) return;
    const order = await this.#deps.verifier.upgradeOrder(statement);
    // Another root proxy may have delivered the same order during verification.
    if (this.#isBusy()) return;
    if (order.kind === 'refused') return this.#refuse(order.detail);
    const mismatch = this.#findMismatch(order.content);
    if (mismatch !== undefined) return this.#refuse(mismatch);
    this.#backoff.accepted();
    this.#update({ nonce: createNonce(), orderNonce: order.content.nonce, phase: 'downloading', detail: '' });
    void this.#install(order.content, release).catch((error: unknown) => this.#fail(error));
  }

  stop(): void {
    this.#stopped.abort();
    clearInterval(this.#timer);
  }

  #reportSessions(): void {
    const { listSessions, sessionDeadlineMs: deadlineMs, report } = this.#deps;
    const all = listSessions().map((session) => `${session.user} on ${formatTarget(session)}`);
    const examples = [...new Set(all)].slice(0, MAX_SESSION_EXAMPLES);
    const sessions = all.length === 0 ? undefined : { count: all.length, examples, deadlineMs };
    if (!isDeepStrictEqual(sessions, this.#status.sessions)) report((this.#status = { ...this.#status, sessions }));
  }

  #isBusy(): boolean {
    return ACTIVE_UPGRADE_PHASES.has(this.#status.phase) || this.#stopped.signal.aborted;
  }

  #findMismatch({ leaf, agent, nonce, platform }: UpgradeOrderStatement): string | undefined {
    if (leaf !== this.#deps.leaf || agent !== this.#deps.agent) return `it is for agent ${leaf}/${agent}`;
    if (nonce !== this.#status.nonce) return 'it was already used, or was signed before the agent restarted';
    return platform === this.#status.platform ? undefined : `it is for the platform ${platform}`;
  }

  #refuse(cause: string): void {
    this.#backoff.refused(performance.now());
    // Keep the current nonce, so that an invalid order cannot invalidate a valid order that is still in flight.
    this.#update({ orderNonce: this.#status.nonce, phase: 'refused', detail: `invalid upgrade order: ${cause}` });
  }

  #fail(error: unknown): void {
    if (this.#stopped.signal.aborted) return;
    this.#update({ phase: 'failed', detail: errorMessage(error) });
    try {
      this.#storeFailure(errorMessage(error));
    } catch {
      // The failure has already been reported. If it cannot be stored, its cause is merely lost at the next restart.
    }
  }

  /** Stores the current order as failed, for the next process to report. Starting a trial clears this outcome. */
  #storeFailure(detail: string): void {
    const outcome = { nonce: this.#status.orderNonce, phase: 'failed', detail };
    this.#directory.write({ ...this.#directory.read(), outcome });
  }

  async #install(order: UpgradeOrderStatement, release: tunnel.SignedRelease | undefined): Promise<void> {
    const checkOwner = (): void => {
      const refusal = this.#deps.owner.findUpgradeRefusal(order, release);
      if (refusal !== undefined) throw new Error(refusal);
    };
    checkOwner();
    const directory = this.#directory;
    makeDirectory(directory.path, 0o700);
    this.#storeFailure('the agent restarted during the download');
    const late = new AbortController();
    const timer = setTimeout(() => late.abort(), DOWNLOAD_MS).unref();
    const build = await downloadBuild({
      order,
      directory,
      sources: () => this.#sources(),
      onProgress: (percent) => {
        timer.refresh();
        this.#update({ detail: `${percent}%` });
      },
      signal: AbortSignal.any([this.#stopped.signal, late.signal]),
    })
      .finally(() => clearTimeout(timer))
      .catch((cause: unknown) => {
        throw late.signal.aborted ? new Error('the download advanced by less than 10% in an hour', { cause }) : cause;
      });
    // Check again, because the owner may have closed or locked the site during a download that can take hours.
    checkOwner();
    await checkStart(directory.executable(build), build.version, this.#stopped.signal).catch((error: unknown) => {
      directory.prune([directory.read().current]);
      throw error;
    });
    const { nonce, reconnectTimeoutMs } = order;
    const trial = { build, nonce, reconnectTimeoutMs, isStarted: false };
    directory.write({ ...directory.read(), trial, outcome: undefined });
    this.#update({ phase: 'restarting', detail: `from ${VERSION} to ${order.version}` });
    this.#deps.restart(compareVersions(order.version, VERSION) < 0);
  }

  #sources(): ReleaseSource[] {
    return this.#deps.tunnels().map(({ proxy, channel }) => ({
      proxy,
      read: (request) => channel.unary(ReleaseFileService.read, request, READ_MS),
    }));
  }

  /** Makes this build the current one once it has stayed connected. Until then, the supervisor may roll it back. */
  async #confirm(state: UpgradeState, trial: NonNullable<UpgradeState['trial']>): Promise<void> {
    const { build, nonce, reconnectTimeoutMs } = trial;
    const settleMs = Math.min(SETTLE_MS, reconnectTimeoutMs / 4);
    for (let since = performance.now(); performance.now() - since < settleMs;) {
      await delay(POLL_MS, undefined, { signal: this.#stopped.signal });
      if (!this.#deps.isServing()) since = performance.now();
    }
    if (build.version !== VERSION) {
      const detail = `the release file for ${build.version} contains version ${VERSION}`;
      this.#directory.write({ ...state, trial: undefined, outcome: { nonce, phase: 'rolled-back', detail } });
      return this.#deps.restart();
    }
    const outcome = { nonce, phase: 'upgraded', detail: `running ${VERSION}` };
    this.#directory.write({ ...state, current: build, trial: undefined, outcome });
    this.#directory.prune([build]);
    this.#update({ phase: outcome.phase, detail: outcome.detail });
  }

  #update(change: Partial<tunnel.UpgradeStatus>): void {
    this.#status = { ...this.#status, ...change };
    const { log, report } = this.#deps;
    const { phase, detail } = this.#status;
    if (phase === 'failed' || phase === 'refused') log.warn(EVENT.upgradeFailed, { phase, detail });
    else if (change.phase !== undefined) log.info(EVENT.upgradeProgress, { phase, detail });
    report(this.#status);
  }
}

function createNonce(): string {
  return randomBytes(16).toString('hex');
}

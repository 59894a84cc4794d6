/** Upgrades agents in waves. It performs no I/O of its own, apart from waiting. */
import { setTimeout as delay } from 'node:timers/promises';
import { compareVersions } from '@xylem/base/versions';
import { SUPPORT_WINDOW, errorMessage } from '@xylem/base';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { formatAccessDuration } from '@xylem/policy';
import type { tunnel } from '@xylem/wire';
import { ACTIVE_UPGRADE_PHASES } from '@xylem/wire/upgrade';
import type { upgrade } from '@xylem/wire/upgrade';
import type { AgentRelease } from './upgrade-release.ts';

/** Access to the registry and the root proxies. Agents are named as `site/agent`. */
export interface RolloutClient {
  /** Returns the given agents that are connected. */
  describe(agents: readonly string[]): Promise<ReadonlyMap<string, upgrade.ConnectedAgent>>;
  /**
   * Asks the registry to sign an upgrade order, then delivers the order. Resolves with false if the agent is not
   * connected.
   */
  order(request: upgrade.SignOrderRequest, signed: AgentRelease['signed']): Promise<boolean>;
}

export interface RolloutOptions {
  readonly release: AgentRelease;
  readonly waveSize: number;
  readonly reconnectTimeoutMs: number;
  /** How long the agents of a wave must keep running after their upgrade. */
  readonly soakMs: number;
  readonly allowsDowngrade: boolean;
  readonly isDryRun: boolean;
  readonly onProgress: (line: string) => void;
  /** Defaults to 250 ms. */
  readonly pollMs?: number;
}

export interface RolloutResult {
  readonly agent: string;
  /** The version before the upgrade, or an empty string if the agent is offline. */
  readonly from: string;
  readonly result: 'upgraded' | 'rolled-back' | 'failed' | 'skipped' | 'not-started' | 'planned';
  readonly detail: string;
  /** The sessions that were open before the upgrade, if the agent reports any. */
  readonly sessions?: tunnel.OpenSessions;
}

type Outcome = Pick<RolloutResult, 'result' | 'detail'>;

const ACKNOWLEDGE_MS = 30_000;
/** Slightly longer than the hour after which an agent abandons a download that reports no progress. */
const DOWNLOAD_MS = 3_660_000;
/** Time allowed, beyond the reconnect timeout, for an agent to drain, and to reconnect after a rollback. */
const RESTART_MARGIN_MS = 120_000;

/** Returns the reason why an agent cannot be upgraded now, or undefined if it can. */
export function findUpgradeObstacle(agent: upgrade.ConnectedAgent | undefined): string | undefined {
  if (agent === undefined) return 'offline';
  if (agent.status === undefined) return 'too old for remote upgrades; upgrade it on the machine once';
  if (agent.status.obstacle !== '') return agent.status.obstacle;
  return ACTIVE_UPGRADE_PHASES.has(agent.status.phase)
    ? `another upgrade is in progress (${agent.status.phase})`
    : undefined;
}

function findSkipReason(agent: upgrade.ConnectedAgent | undefined, options: RolloutOptions): string | undefined {
  const { version, hashes } = options.release;
  const obstacle = findUpgradeObstacle(agent);
  if (obstacle !== undefined || agent?.status === undefined) return obstacle;
  if (agent.version === version) return `already runs ${version}`;
  if (compareVersions(agent.version, version) > 0 && !options.allowsDowngrade)
    return `newer than ${version}; add --allow-downgrade to downgrade it`;
  const { platform } = agent.status;
  return hashes.has(platform) ? undefined : `the release has no file for ${platform}`;
}

/**
 * Splits agents into waves. The first wave has a single agent. No wave has two agents of the same site, so that a
 * standby agent can keep serving the site.
 */
export function planUpgradeWaves(agents: readonly string[], waveSize: number): readonly (readonly string[])[] {
  const waves: Map<string, string>[] = [];
  for (const agent of agents) {
    const [site = ''] = agent.split('/');
    const wave = waves.find((each, index) => index > 0 && each.size < waveSize && !each.has(site));
    if (wave === undefined) waves.push(new Map([[site, agent]]));
    else wave.set(site, agent);
  }
  return waves.map((wave) => [...wave.values()]);
}

/** Upgrades the agents in waves, and skips the remaining waves after a failure. Returns the results in input order. */
export async function rollOutUpgrade(
  client: RolloutClient,
  agents: readonly string[],
  options: RolloutOptions,
): Promise<readonly RolloutResult[]> {
  const before = await client.describe(agents);
  const outcomes = new Map<string, Outcome>();
  for (const agent of agents) {
    const detail = findSkipReason(before.get(agent), options);
    if (detail !== undefined) outcomes.set(agent, { result: 'skipped', detail });
    else for (const line of describeSessions(before.get(agent), options.release)) options.onProgress(line);
  }
  const waves = planUpgradeWaves(
    agents.filter((agent) => !outcomes.has(agent)),
    options.waveSize,
  );
  for (const [index, wave] of waves.entries()) {
    if (options.isDryRun) {
      for (const agent of wave) outcomes.set(agent, { result: 'planned', detail: `wave ${index + 1}` });
      continue;
    }
    options.onProgress(`wave ${index + 1} of ${waves.length}: ${wave.join(', ')}`);
    const finished = await new UpgradeWave(client, options).run(wave);
    for (const [agent, outcome] of finished) outcomes.set(agent, outcome);
    await findLateRollbacks(client, outcomes, options);
    if ([...outcomes.values()].some(isFailure)) break;
  }
  return agents.map((agent) => {
    const { version: from = '', status } = before.get(agent) ?? {};
    const outcome = outcomes.get(agent) ?? { result: 'not-started', detail: 'an earlier wave failed' };
    return { agent, from, ...outcome, ...(status?.sessions && { sessions: status.sessions }) };
  });
}

/** Describes which open sessions the upgrade of an agent affects, and how. */
function describeSessions(connected: upgrade.ConnectedAgent | undefined, release: AgentRelease): readonly string[] {
  const { agent = '', version = '', status } = connected ?? {};
  const kinds = 'recorded, database and kubectl sessions';
  if (status?.sessions === undefined) {
    const isOutdated = compareVersions(version, SUPPORT_WINDOW.agents) < 0;
    return isOutdated ? [`${agent}: version ${version} may close its ${kinds}, if it has any`] : [];
  }
  const { count, examples, deadlineMs } = status.sessions;
  const fate =
    compareVersions(version, release.version) > 0
      ? 'are closed by a downgrade'
      : `continue on version ${version} for at most ${formatAccessDuration(deadlineMs)}`;
  return [`${agent}: ${kinds} ${fate} (${count} open)`, ...examples.map((example) => `  ${example}`)];
}

export function isFailure({ result }: Outcome): boolean {
  return result === 'failed' || result === 'rolled-back';
}

/** Corrects the outcomes of agents that have rolled back since their soak ended. */
async function findLateRollbacks(
  client: RolloutClient,
  outcomes: Map<string, Outcome>,
  { onProgress }: RolloutOptions,
): Promise<void> {
  const upgraded = [...outcomes].filter(([, { result }]) => result === 'upgraded').map(([agent]) => agent);
  if (upgraded.length === 0) return;
  const current = await client.describe(upgraded).catch(() => undefined);
  for (const agent of upgraded) {
    const status = current?.get(agent)?.status;
    if (status?.phase !== 'rolled-back') continue;
    outcomes.set(agent, { result: status.phase, detail: status.detail });
    onProgress(`  ${agent}: ${status.phase}, ${status.detail}`);
  }
}

interface PendingUpgrade {
  readonly nonce: string;
  /** Whether the agent's phase was already `refused` before this order. Such a report may concern an earlier order. */
  readonly hadRefused: boolean;
  phase: string;
  detail: string;
  deadline: number;
  /** When to give up on an agent that has stopped reporting on the order. It is infinite while the agent reports. */
  silenceDeadline: number;
  /** Set once the agent has committed to the new version. A change of the process nonce then reveals a restart. */
  soak?: { readonly processNonce: string; readonly endsAt: number };
}

/** Orders the agents of one wave to upgrade, and polls each until it fails or passes the soak period. */
class UpgradeWave {
  readonly #client: RolloutClient;
  readonly #options: RolloutOptions;
  readonly #pending = new Map<string, PendingUpgrade>();
  readonly #outcomes = new Map<string, Outcome>();

  constructor(client: RolloutClient, options: RolloutOptions) {
    this.#client = client;
    this.#options = options;
  }

  async run(agents: readonly string[]): Promise<ReadonlyMap<string, Outcome>> {
    try {
      const current = await this.#client.describe(agents);
      for (const agent of agents) await this.#start(agent, current.get(agent));
    } catch (error) {
      if (error instanceof CommandError && error.status === STATUS.denied && this.#pending.size === 0) throw error;
      const unordered = agents.filter((agent) => !this.#pending.has(agent) && !this.#outcomes.has(agent));
      for (const agent of unordered) this.#finish(agent, 'failed', `no order was sent: ${errorMessage(error)}`);
    }
    while (this.#pending.size > 0) {
      await delay(this.#options.pollMs ?? 250);
      // While no root proxy responds, the agents count as offline and their deadlines apply.
      const current = await this.#client.describe([...this.#pending.keys()]).catch(() => undefined);
      for (const [agent, pending] of this.#pending) this.#follow(agent, pending, current?.get(agent));
    }
    return this.#outcomes;
  }

  async #start(name: string, connected: upgrade.ConnectedAgent | undefined): Promise<void> {
    const reason = findSkipReason(connected, this.#options);
    if (reason !== undefined || connected?.status === undefined) return this.#finish(name, 'skipped', reason ?? '');
    const { release, reconnectTimeoutMs } = this.#options;
    const { nonce, platform } = connected.status;
    const [leaf = '', agent = ''] = name.split('/');
    const file = { version: release.version, platform, sha256: release.hashes.get(platform) ?? '' };
    if (!(await this.#client.order({ leaf, agent, nonce, reconnectTimeoutMs, ...file }, release.signed)))
      return this.#finish(name, 'skipped', 'offline');
    const hadRefused = connected.status.phase === 'refused';
    this.#pending.set(name, {
      nonce,
      hadRefused,
      phase: 'ordered',
      detail: '',
      deadline: performance.now() + ACKNOWLEDGE_MS,
      silenceDeadline: Infinity,
    });
  }

  #follow(agent: string, pending: PendingUpgrade, connected: upgrade.ConnectedAgent | undefined): void {
    const now = performance.now();
    const restartMs = this.#options.reconnectTimeoutMs + RESTART_MARGIN_MS;
    if (pending.soak !== undefined) return this.#followSoak(agent, pending.soak, connected?.status, restartMs);
    const status = connected?.status?.orderNonce === pending.nonce ? connected.status : undefined;
    pending.silenceDeadline = status === undefined ? Math.min(pending.silenceDeadline, now + restartMs) : Infinity;
    if (status === undefined) {
      // Older agents forget an order if they restart before they finish downloading the new version.
      if (connected?.status !== undefined && connected.status.nonce !== pending.nonce)
        return this.#finish(agent, 'failed', `restarted without finishing the upgrade (last state: ${pending.phase})`);
      // An agent may restart before any of its reports was polled.
      if (connected === undefined && pending.phase === 'ordered')
        Object.assign(pending, { phase: 'restarting', deadline: now + restartMs });
    } else if (status.phase === 'upgraded' && this.#options.soakMs > 0) {
      pending.soak = { processNonce: status.nonce, endsAt: now + this.#options.soakMs };
      return this.#options.onProgress(`  ${agent}: soaking for ${this.#options.soakMs / 1_000} s`);
    } else if (status.phase === 'upgraded' || status.phase === 'rolled-back') {
      return this.#finish(agent, status.phase, status.detail);
    } else if (status.phase === 'refused' && pending.hadRefused && now < pending.deadline) {
      return;
    } else if (status.phase === 'failed' || status.phase === 'refused') {
      return this.#finish(agent, 'failed', status.detail);
    } else if (status.phase !== pending.phase || status.detail !== pending.detail) {
      const { phase, detail } = status;
      Object.assign(pending, { phase, detail, deadline: now + (phase === 'downloading' ? DOWNLOAD_MS : restartMs) });
      this.#options.onProgress(`  ${agent}: ${phase} ${detail}`.trimEnd());
    }
    if (now < Math.min(pending.deadline, pending.silenceDeadline)) return;
    const what = connected === undefined ? 'did not reconnect' : 'reported no result';
    this.#finish(agent, 'failed', `${what} (last state: ${pending.phase}); check its log`);
  }

  /** An agent passes if its upgraded process has not restarted and is connected at the end of the soak period. */
  #followSoak(
    agent: string,
    { processNonce, endsAt }: NonNullable<PendingUpgrade['soak']>,
    status: upgrade.ConnectedAgent['status'],
    restartMs: number,
  ): void {
    const now = performance.now();
    // A root proxy may still hold a tunnel from the old agent process, which last reported `restarting`.
    if (status === undefined || status.phase === 'restarting') {
      if (now >= endsAt + restartMs) this.#finish(agent, 'failed', 'went offline during the soak; check its log');
    } else if (status.phase === 'rolled-back') {
      this.#finish(agent, status.phase, status.detail);
    } else if (status.nonce !== processNonce) {
      this.#finish(agent, 'failed', `restarted during the soak${status.detail && ` (${status.detail})`}`);
    } else if (now >= endsAt) {
      this.#finish(agent, 'upgraded', status.detail);
    }
  }

  #finish(agent: string, result: Outcome['result'], detail: string): void {
    this.#pending.delete(agent);
    this.#outcomes.set(agent, { result, detail });
    this.#options.onProgress(`  ${agent}: ${result}, ${detail}`);
  }
}

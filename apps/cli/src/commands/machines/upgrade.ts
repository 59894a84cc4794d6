/** `xylem machines upgrade`. */
import { escapeUnprintable, parseDuration } from '@xylem/base';
import { RECONNECT_TIMEOUT_LIMITS_MS } from '@xylem/pki/statements';
import { MAX_DESCRIBED_AGENTS, UpgradeService, UpgradeSigningService } from '@xylem/wire/upgrade';
import type { upgrade } from '@xylem/wire/upgrade';
import type { Command } from 'commander';
import { withRegistry } from '@xylem/client/admin/admin-client';
import { withRootProxy } from '@xylem/client/cluster/root-proxy-client';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { JSON_OPTION, formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { adminFlags, append, withAdminOptions } from '@xylem/client/options/common';
import { readAgentRelease } from './upgrade-release.ts';
import { findUpgradeObstacle, isFailure, rollOutUpgrade } from './upgrade-rollout.ts';
import type { RolloutClient, RolloutOptions, RolloutResult } from './upgrade-rollout.ts';
import { formatTable } from '../../shared/output/table.ts';
import { resolveAccess } from '../../shared/admin/fleet-access.ts';
import type { FleetAccess } from '../../shared/admin/fleet-access.ts';
import { LABEL_OPTION, selectAgents } from './selection.ts';

export interface AgentSelectionFlags extends JsonFlag {
  readonly label?: readonly string[];
}

interface UpgradeFlags extends AgentSelectionFlags {
  readonly all?: boolean;
  readonly from: string;
  readonly to?: string;
  readonly waveSize: string;
  readonly reconnectTimeout: string;
  readonly soak: string;
  readonly allowDowngrade?: boolean;
  readonly dryRun?: boolean;
}

const MAX_WAVE_SIZE = 100;
const MAX_SOAK_MS = 86_400_000;

/** Each call opens its own connection, so that a rollout outlives the restart of a root proxy or registry. */
export function createRolloutClient({ admin, root }: FleetAccess): RolloutClient {
  return {
    describe: (names) =>
      withRootProxy(root, async (channel) => {
        const found = new Map<string, upgrade.ConnectedAgent>();
        for (let at = 0; at < names.length; at += MAX_DESCRIBED_AGENTS) {
          const request = { agents: names.slice(at, at + MAX_DESCRIBED_AGENTS) };
          const { agents } = await channel.unary(UpgradeService.describeAgents, request, root.timeoutMs);
          for (const entry of agents) found.set(entry.agent, entry);
        }
        return found;
      }),
    async order(request, release) {
      const { order } = await withRegistry(admin, ({ channel, deadlineMs }) =>
        channel.unary(UpgradeSigningService.signOrder, request, deadlineMs),
      );
      const delivery = { agent: `${request.leaf}/${request.agent}`, order, release };
      const { delivered } = await withRootProxy(root, (channel) =>
        channel.unary(UpgradeService.deliverOrder, delivery, root.timeoutMs),
      );
      return delivered;
    },
  };
}

/** What an agent reports about its version and remote upgrades. */
export interface UpgradeSummary {
  readonly version: string | null;
  /** Why the agent cannot be upgraded now, or null if it can. */
  readonly obstacle: string | null;
  readonly lastUpgrade: { readonly phase: string; readonly detail: string } | null;
}

export function summarizeUpgrades(agent: upgrade.ConnectedAgent | undefined): UpgradeSummary {
  const { phase = '', detail = '' } = agent?.status ?? {};
  const lastUpgrade = phase === '' ? null : { phase, detail };
  return { version: agent?.version ?? null, obstacle: findUpgradeObstacle(agent) ?? null, lastUpgrade };
}

export function describeUpgrades({ obstacle, lastUpgrade: last }: UpgradeSummary): string {
  return obstacle ?? `enabled${last === null ? '' : `; last: ${last.phase}, ${last.detail}`}`;
}

function parseLimits(flags: UpgradeFlags): Pick<RolloutOptions, 'waveSize' | 'reconnectTimeoutMs' | 'soakMs'> {
  const waveSize = Number(flags.waveSize);
  if (!Number.isInteger(waveSize) || waveSize < 1 || waveSize > MAX_WAVE_SIZE) {
    const remedy = `use a whole number from 1 to ${MAX_WAVE_SIZE}`;
    throw new CommandError(STATUS.usage, `invalid --wave-size ${JSON.stringify(flags.waveSize)}; ${remedy}`);
  }
  const reconnectTimeoutMs = parseDuration(flags.reconnectTimeout) ?? 0;
  if (reconnectTimeoutMs < RECONNECT_TIMEOUT_LIMITS_MS.min || reconnectTimeoutMs > RECONNECT_TIMEOUT_LIMITS_MS.max) {
    const quoted = JSON.stringify(flags.reconnectTimeout);
    throw new CommandError(STATUS.usage, `invalid --reconnect-timeout ${quoted}; use a duration from 1s to 1h`);
  }
  const soakMs = parseDuration(flags.soak);
  if (soakMs === undefined || soakMs > MAX_SOAK_MS)
    throw new CommandError(
      STATUS.usage,
      `invalid --soak ${JSON.stringify(flags.soak)}; use 0, or a duration up to 24h`,
    );
  return { waveSize, reconnectTimeoutMs, soakMs };
}

function formatResults(version: string, results: readonly RolloutResult[]): string {
  const rows = results.map(({ agent, from, result, detail }) => [agent, from, result, detail]);
  const counts = [...Map.groupBy(results, ({ result }) => result)].map(([result, { length }]) => `${length} ${result}`);
  return `${formatTable([['AGENT', 'FROM', 'RESULT', 'DETAIL'], ...rows])}\nversion ${version}: ${counts.join(', ')}\n`;
}

async function upgradeAgents(names: readonly string[], command: Command, terminal: Terminal): Promise<void> {
  const flags = command.opts<UpgradeFlags>();
  const { label, all = false, dryRun: isDryRun = false, allowDowngrade: allowsDowngrade = false } = flags;
  if (all === (names.length > 0 || label !== undefined))
    throw new CommandError(STATUS.usage, 'select the agents by name or with --label, or use --all alone');
  const limits = parseLimits(flags);
  const release = await readAgentRelease(flags.from, flags.to);
  const access = resolveAccess({ ...adminFlags(command), prefersLogin: false });
  const agents = await selectAgents(access, names, label);
  if (agents.length === 0) throw new CommandError(STATUS.noHost, 'no agent matches; see: xylem machines ls');
  const onProgress = (line: string): void => terminal.note(`${escapeUnprintable(line)}\n`);
  const { version, hashes } = release;
  for (const [platform, sha256] of hashes) onProgress(`release ${version} for ${platform}: sha256 ${sha256}`);
  const options = { release, ...limits, allowsDowngrade, isDryRun, onProgress };
  const results = await rollOutUpgrade(createRolloutClient(access), agents, options);
  terminal.out(flags.json === true ? formatJsonOutput({ version, agents: results }) : formatResults(version, results));
  const failed = results.find(isFailure);
  if (failed === undefined) return;
  const remedy = 'fix the cause, then run the command again to continue';
  throw new CommandError(STATUS.failed, `the upgrade stopped at ${failed.agent}; ${remedy}`);
}

export function addUpgradeCommand(parent: Command, terminal: Terminal): void {
  withAdminOptions(parent.command('upgrade [site[/agent]...]'))
    .description('upgrade the agents that opted in, in waves, and stop if one fails')
    .option(...LABEL_OPTION, append)
    .option('--all', 'select every agent')
    .option(
      '--from <path>',
      'release to install, given as a SHA256SUMS file, a release file or the directory that contains them',
      '/usr/share/xylem/downloads',
    )
    .option('--to <version>', 'the version to install (default: the newest in --from)')
    .option('--wave-size <count>', 'agents to upgrade concurrently, after a first wave of one', '10')
    .option('--reconnect-timeout <duration>', 'time for the new version to connect before the agent rolls back', '2m')
    .option('--soak <duration>', 'time for which each wave must run without a restart or rollback', '1m')
    .option('--allow-downgrade', 'downgrade agents that run a newer version than the one being installed')
    .option('--dry-run', 'show the waves and the skipped agents without changing anything')
    .option(...JSON_OPTION)
    .action((names: readonly string[], _: unknown, self: Command) => upgradeAgents(names, self, terminal));
}

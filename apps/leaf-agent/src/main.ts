#!/usr/bin/env node
import { watchFile } from 'node:fs';
import { isSea } from 'node:sea';
import { loadAgentConfig, loadSupervisorConfig } from '@xylem/agent/config';
import type { AgentConfig, SupervisorConfig } from '@xylem/agent/config';
import { isCredentialProblem } from '@xylem/api';
import { reclaimWhenQuiet } from '@xylem/connection';
import { runService } from '@xylem/service';
import type { ConfigResult, RunningService } from '@xylem/service';
import { environmentWithAllocator } from '@xylem/platform';
import type { RunningAgent } from './app.ts';
import { ParkedMarker } from './handover/parked-marker.ts';
import { HANDOVER_SIGNAL, HANDOVER_VARIABLE, announceHandover, findHandoverSocket } from './handover/socket.ts';
import type { EndedRun } from './upgrade/suspension.ts';
import { ENDED_VARIABLE, RETIRED_SIGNAL, SUPERVISED_VARIABLE, SUPERVISOR_VARIABLE } from './upgrade/variables.ts';

/** Time allowed after the drain deadline for sending GOODBYE and flushing telemetry. */
const STOP_MARGIN_MS = 10_000;
const POLL_INTERVAL_MS = 1_000;
const OWNER_POLL_MS = 500;

const input = { argv: process.argv.slice(2), env: process.env };
const role = process.env[SUPERVISED_VARIABLE];
const handoverSocket = findHandoverSocket(process.env);
const isDiscarding = process.env[HANDOVER_VARIABLE] === 'discard';
const load = (): ConfigResult<AgentConfig> => loadAgentConfig(input);

/** Reloads `nodes`, `networks`, `databases` and `lock` when the configuration file changes. Other keys require a restart. */
function watchConfig(agent: RunningAgent, startedWith: AgentConfig): void {
  const outcome = load();
  if (outcome.kind !== 'loaded' || outcome.file === undefined) return;
  // Starting can take long, and the owner may have locked the site meanwhile.
  if (JSON.stringify(outcome.config) !== JSON.stringify(startedWith)) agent.reconfigure(outcome);
  watchFile(outcome.file, { persistent: false, interval: POLL_INTERVAL_MS }, () => agent.reconfigure(load()));
}

/** Returns the command that started this process, without its flags. */
function ownCommand(): readonly string[] {
  const [, script = ''] = process.argv;
  if (isSea()) return [process.execPath, 'leaf-agent'];
  const isThisFile = /leaf-agent[\\/](?:src[\\/]main\.ts|dist[\\/]main\.js)$/.test(script);
  return [process.execPath, ...process.execArgv, script, ...(isThisFile ? [] : ['leaf-agent'])];
}

/** Runs the agent in a child process, so that the parent can roll back a failed upgrade. */
async function supervise(config: SupervisorConfig, ended?: EndedRun): Promise<RunningService> {
  const { AgentSupervisor } = await import('./upgrade/supervisor.ts');
  const supervisor = new AgentSupervisor({
    identityDirectory: config.identity.dir,
    installed: ownCommand(),
    flags: process.argv.slice(2),
    env: environmentWithAllocator(),
    warn: (text) => process.stderr.write(`xylem leaf-agent: warning: ${text}\n`),
    onExit: (status) => process.exit(status),
    suspension: { stopDeadlineMs: service.stopDeadlineMs(config), ended },
  });
  process.once('exit', () => supervisor.kill());
  return supervisor;
}

/** Resumes a suspended supervisor with its original settings, even if the configuration has changed since. */
async function resumeSupervisor(): Promise<void> {
  const { takeEndedRun } = await import('./upgrade/suspension.ts');
  const ended = takeEndedRun(process.env);
  if (ended === undefined) return run();
  const config: SupervisorConfig = {
    identity: { dir: ended.identityDirectory },
    upgrade: { enabled: true, sessionDeadlineMs: 0 },
    drain: { deadlineMs: ended.stopDeadlineMs - STOP_MARGIN_MS },
  };
  const loaded = { kind: 'loaded', config, file: undefined, exitOnStdinEnd: false } as const;
  await runService({ ...service, load: () => loaded, start: () => supervise(config, ended) });
}

/**
 * Hands over to the next build and exits. On a downgrade this process does not keep its sessions, because an earlier
 * release might not share its tunnels with a retired process.
 */
function restart(agent: RunningAgent, config: AgentConfig, isDowngrade = false): void {
  const late = setTimeout(() => process.exit(1), config.drain.deadlineMs + STOP_MARGIN_MS);
  const onRetired = (): void => {
    clearTimeout(late);
    // The supervisor is about to close this pipe. Stop reading it, because the agent would take end of file as a
    // request to stop.
    process.stdin.destroy();
    if (hasSupervisor()) process.kill(process.ppid, RETIRED_SIGNAL);
  };
  void agent.handOver(hasSupervisor() && !isDowngrade ? onRetired : undefined).finally(() => process.exit(0));
}

/** Whether the parent is a supervisor that can start the next build while this process still runs. */
function hasSupervisor(): boolean {
  return process.env[SUPERVISOR_VARIABLE] === String(process.ppid);
}

async function startAgent(config: AgentConfig): Promise<RunningService> {
  // This case occurs if the configuration uses the deprecated `tls` keys. `identity.dir` is then known only after
  // the whole configuration is loaded.
  if (isDiscarding) return discard(config).then(() => process.exit(0));
  if (config.upgrade.enabled && role === undefined) return supervise(config);
  const supervision = {
    isTrial: role === 'trial',
    mayRetire: hasSupervisor(),
    restart: (isDowngrade?: boolean): void => restart(agent, config, isDowngrade),
  };
  const overrides = { handoverSocket, ...(config.upgrade.enabled && { supervision }) };
  const { start } = await import('./app.ts');
  const agent: RunningAgent = await start(config, overrides).catch(async (error: unknown) => {
    if (new ParkedMarker(config.identity.dir).leftMs === 0) await discard(config);
    throw error;
  });
  watchConfig(agent, config);
  setInterval(() => agent.pollOwnerFiles(), OWNER_POLL_MS).unref();
  reclaimWhenQuiet();
  return agent;
}

/** Resets the connections that an earlier process parked, because no agent has collected them in time. */
async function discard({ identity }: SupervisorConfig): Promise<void> {
  const { discardParked } = await import('./handover/handover.ts');
  if (handoverSocket !== undefined) await discardParked(handoverSocket, identity.dir);
}

function trapHandover(): Promise<void> {
  const { promise, resolve } = Promise.withResolvers<void>();
  if (process.platform !== 'win32') process.on(HANDOVER_SIGNAL, () => resolve());
  announceHandover(process.env);
  return promise;
}

const service = {
  name: 'xylem leaf-agent',
  isConfiguration: isCredentialProblem,
  handOverWanted: trapHandover(),
  stopDeadlineMs: (config: SupervisorConfig): number => config.drain.deadlineMs + STOP_MARGIN_MS,
};

function run(): void {
  // The supervisor loads only its own settings. The agent version that it runs validates the rest.
  const partial = role === undefined ? loadSupervisorConfig(input) : undefined;
  if (partial?.kind === 'loaded' && isDiscarding) void discard(partial.config);
  else if (partial?.kind === 'loaded' && partial.config.upgrade.enabled)
    void runService({ ...service, load: () => partial, start: supervise });
  else void runService<AgentConfig>({ ...service, load, start: startAgent });
}

if (role === undefined && !isDiscarding && process.env[ENDED_VARIABLE] !== undefined) void resumeSupervisor();
else run();

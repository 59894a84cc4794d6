#!/usr/bin/env node
import { watchFile } from 'node:fs';
import { isCredentialProblem } from '@xylem/trust/pki';
import { runService } from '@xylem/service';
import type { ConfigResult } from '@xylem/service';
import { start } from './app.ts';
import type { RunningAgent } from './app.ts';
import { loadAgentConfig } from './config.ts';
import type { AgentConfig } from './config.ts';

/** Time allowed after the drain deadline for sending GOODBYE and flushing telemetry. */
const STOP_MARGIN_MS = 10_000;
const POLL_INTERVAL_MS = 1_000;

const load = (): ConfigResult<AgentConfig> => loadAgentConfig({ argv: process.argv.slice(2), env: process.env });

/** Reloads `nodes` whenever the configuration file changes. All other keys require a restart. */
function watchNodes(agent: RunningAgent): void {
  const outcome = load();
  if (outcome.kind !== 'loaded' || outcome.file === undefined) return;
  watchFile(outcome.file, { persistent: false, interval: POLL_INTERVAL_MS }, () => agent.reconfigure(load()));
}

void runService({
  name: 'xylem leaf-agent',
  load,
  start: async (config) => {
    const agent = await start(config);
    watchNodes(agent);
    return agent;
  },
  isConfiguration: isCredentialProblem,
  stopDeadlineMs: (config) => config.drain.deadlineMs + STOP_MARGIN_MS,
});

/**
 * Runs many leaf agents in one process: `real-agents.ts <config.json> <certificates.json>`. Each is what the agent's
 * `createAgent` builds, with its own certificate. They share one log and one set of metrics, and lack what the agent's
 * `start` adds: certificate renewal, the audit log, the ops port and upgrades.
 *
 * Each line on standard input holds a number of tunnels and the live root proxies (`2 p1 p2 p3`). The process logs
 * `agents.settled` once every agent has exactly that many claims, all on those root proxies, with the longest delay of
 * its event loop since that line. The line `collect` starts a full garbage collection, which needs --expose-gc.
 * The line `count` logs how many agents have a claim.
 */
import { readFileSync } from 'node:fs';
import { monitorEventLoopDelay } from 'node:perf_hooks';
import { createInterface } from 'node:readline';
import { setTimeout as delay } from 'node:timers/promises';
import { createAgent } from '@xylem/leaf-agent/components';
import { loadAgentConfig } from '@xylem/agent/config';
import { TransportSelector } from '@xylem/net';
import { memoryTlsSource } from '@xylem/pki';
import type { TlsMaterial } from '@xylem/pki';
import { startTelemetry } from '@xylem/service';

type Agent = ReturnType<typeof createAgent>['agent'];

/** Number of agents that are on their way to their first tunnels at once. */
const MAX_STARTING = 150;
/** Up to this many agents can all connect at once without stalling each other for long. */
const MAX_UNPACED = 1_500;
const TICK_MS = 5;
/** A tick after this long shows that the event loop is saturated. */
const LATE_TICK_MS = 25;
/** A paced dial gets the usual timeout from the moment it begins. The discovery core's must include the wait. */
const DIAL_TIMEOUT_MS = 10_000;
const PACED = { discovery: { dialTimeoutMs: 600_000 } };
const POLL_MS = 200;

const [configFile = '', certificates = ''] = process.argv.slice(2);
const loaded = loadAgentConfig({ argv: ['--config', configFile], env: {} });
if (loaded.kind !== 'loaded') throw new Error(loaded.text);
const { config } = loaded;
const telemetry = await startTelemetry({
  service: 'leaf-agent',
  instance: 'fleet',
  version: 'bench',
  logLevel: 'warn',
  otlpEndpoint: undefined,
});
const unstarted = JSON.parse(readFileSync(certificates, 'utf8')) as { leaf: string; tls: TlsMaterial }[];
const agents: Agent[] = [];
const ignore = (): void => undefined;

const isPaced = unstarted.length > MAX_UNPACED;
const waitingDials: (() => void)[] = [];
let previousTick = performance.now();

/**
 * Real agents each have their own CPU, so one agent's handshake never delays another's PONG or lane. Here a thousand
 * handshakes would stall all agents for ten seconds. A dial therefore begins only while the shared event loop is on
 * time. It does not wait for other dials to finish, so a slow root proxy still gets all that this machine can send.
 */
function paceDials(agent: Agent): void {
  const perform = agent.perform.bind(agent);
  agent.perform = (effect) => {
    if (effect.type === 'dial')
      waitingDials.push(() => perform({ ...effect, deadline: performance.now() + DIAL_TIMEOUT_MS }));
    else if (effect.type === 'cancelDial') waitingDials.push(() => perform(effect));
    else perform(effect);
  };
}

function tick(): void {
  if (performance.now() - previousTick < LATE_TICK_MS) waitingDials.shift()?.();
  previousTick = performance.now();
}

function startAgent({ leaf, tls }: (typeof unstarted)[number]): Agent {
  const transport = new TransportSelector({ mode: 'auto', toleratesOverload: true });
  const services = { telemetry, audit: { record: ignore, healthy: true }, proxy: undefined, transport };
  const { agent } = createAgent({ ...config, leaf }, isPaced ? PACED : {}, services, {
    ...memoryTlsSource(tls),
    trustChanged: ignore,
  });
  if (isPaced) paceDials(agent);
  agents.push(agent);
  agent.start();
  return agent;
}

async function settle(line: string): Promise<void> {
  const stalls = monitorEventLoopDelay({ resolution: POLL_MS / 4 });
  stalls.enable();
  const [count, ...live] = line.split(' ');
  const listClaims = (agent: Agent): string[] =>
    agent.status().entries.flatMap(({ state, proxy }) => (state === 'claimed' ? [proxy] : []));
  for (let starting: Agent[] = []; unstarted.length > 0; await delay(POLL_MS)) {
    starting = starting.filter((agent) => listClaims(agent).length < Number(count));
    starting.push(...unstarted.splice(0, MAX_STARTING - starting.length).map(startAgent));
  }
  const isSettled = (agent: Agent): boolean => {
    const claims = listClaims(agent);
    return agent.hasPolicy && claims.length === Number(count) && claims.every((proxy) => live.includes(proxy));
  };
  while (!agents.every(isSettled)) await delay(POLL_MS);
  stalls.disable();
  process.stdout.write(`${JSON.stringify({ event: 'agents.settled', stallMs: stalls.max / 1e6 })}\n`);
}

if (isPaced) setInterval(tick, TICK_MS);
const commands = createInterface({ input: process.stdin });
commands.on('close', () => process.exit(0));
commands.on('line', (line) => {
  if (line === 'collect') return globalThis.gc?.();
  if (line !== 'count') return void settle(line);
  const claimed = agents.filter((agent) => agent.status().claimed > 0).length;
  process.stdout.write(`${JSON.stringify({ event: 'agents.counted', claimed })}\n`);
});

/**
 * Deterministic fault simulation. It runs the production state machines of registries, root proxies and leaf agents in
 * virtual time, on a simulated network, load balancer and store. It injects faults and checks the guarantees in
 * docs/internals/guarantees.md. A seed fully determines a run.
 */
export { BALANCER_POLICIES } from './balancer.ts';
export { AGENT_KINDS, COLD_START, ROTATION, simulateColdStart, simulateRotation } from './comparison/scenarios.ts';
export type { AgentKind, ColdStart } from './comparison/scenarios.ts';
export { detectPlantedBug, PLANTED_BUGS } from './planted.ts';
export { simulateFleet } from './fleet/run.ts';
export type { FleetOptions, FleetStep } from './fleet/run.ts';
export { simulate } from './run.ts';
export type { RunReport } from './run.ts';
export { KeyedRandom } from './random.ts';
export { Scheduler } from './scheduler.ts';
export { Trace, formatTraceLine } from './trace.ts';
export type { TraceLine, Violation } from './trace.ts';

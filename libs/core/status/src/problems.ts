/** The problems of a deployment, and the checks that find them. Runs in Node and in browsers. */
export { formatNames, formatTitle, listOccurrences } from './problems/finding.ts';
export type { Finding, Occurrence } from './problems/finding.ts';
export { checkRegistryHealth, checkRootProxyHealth } from './problems/health.ts';
export { describeDeviceNotes } from './problems/registry.ts';
export { couldNotCheck, runChecks } from './problems/run-checks.ts';
export type { Call, Sources } from './problems/sources.ts';
export { PROBLEMS, isProblemId } from './problems/table.ts';
export type { Problem, ProblemId } from './problems/table.ts';
export { EXPIRY_WARNING_MS } from './problems/web-certificate.ts';

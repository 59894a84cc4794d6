/**
 * Builds the status matrix, which shows the tunnel state between every leaf agent and every root proxy, and renders it
 * for a terminal. The CLI and the web UI both use it.
 */
export type { OfflineEntry, NodeConflict } from './absences-and-conflicts.ts';
export { formatApproximateDuration, formatColumns, formatSize } from './format.ts';
export { describeIdleTraffic } from './idle-traffic.ts';
export { buildMatrix, describeNeededProxies } from './matrix.ts';
export type { AgentRow, MatrixCell, CellState, LeafRows, StatusMatrix, ProxyColumn } from './matrix.ts';
export { NO_SITES_MESSAGE, describeTunnelState, explainUnclaimed, renderMatrix } from './render.ts';
export type { RenderOptions } from './render.ts';
export { summarizeMachines } from './machines.ts';

/**
 * Builds the status matrix, which shows the tunnel state between every leaf agent and every root proxy, and renders it
 * for a terminal. The CLI and the web UI both use it.
 */
export type { OfflineEntry, NodeConflict } from './problems.ts';
export { duration, table } from './format.ts';
export { buildMatrix } from './matrix.ts';
export type { AgentRow, Cell, CellState, LeafRows, Matrix, ProxyColumn } from './matrix.ts';
export { NO_LEAVES, explainUnclaimed, renderMatrix } from './render.ts';
export type { RenderOptions } from './render.ts';

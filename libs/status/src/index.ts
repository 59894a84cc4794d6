export type { Absence, Conflict } from './absent.ts';
export { buildMatrix } from './matrix.ts';
export type { AgentRow, Cell, CellState, LeafRows, Matrix, ProxyColumn } from './matrix.ts';
export { NO_LEAVES, explainUnclaimed, renderMatrix, duration, table } from './render.ts';
export type { RenderOptions } from './render.ts';

import { escapeUnprintable, foldCase, formatPort } from '@xylem/base';
import type { AgentConfig } from '@xylem/agent/config';
import { formatColumns } from '@xylem/status';
import type { NodeEntry } from '@xylem/client/host/nodes';

/** Returns an agent's nodes as they appear in JSON output, with port ranges expanded. */
export function summarizeNodes({ nodes }: AgentConfig): readonly NodeEntry[] {
  return nodes.map(({ name, ports }) => ({
    name,
    ports: ports.map(({ port, address }) => ({ port: formatPort(port), address })),
  }));
}

export function formatNodeTable(leaf: string, nodes: readonly NodeEntry[]): string {
  const rows = nodes.flatMap(({ name, ports }) =>
    ports.map(({ port, address }) => [`${foldCase(name)}.${leaf}`, String(port), address].map(escapeUnprintable)),
  );
  return `${formatColumns([['NODE', 'PORT', 'ADDRESS'], ...rows]).join('\n')}\n`;
}

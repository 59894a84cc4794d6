import { printable } from '@xylem/base';
import type { GrpcChannel } from '@xylem/grpc';
import { buildMatrix, renderMatrix } from '@xylem/status';
import type { Matrix } from '@xylem/status';
import { AccessService } from '@xylem/wire/access';
import { withFormat1Fields } from '../legacy/status-json.ts';

export interface StatusOptions {
  readonly json: boolean;
  readonly color: boolean;
}

/** The text of `xylem status`. */
export async function showStatus(channel: GrpcChannel, deadlineMs: number, options: StatusOptions): Promise<string> {
  const response = await channel.unary(AccessService.getStatus, {}, deadlineMs);
  const matrix = buildMatrix(response);
  return options.json ? statusJson(withFormat1Fields(matrix, response)) : statusText(matrix, options.color);
}

/** One JSON document; etcd's 64-bit numbers are strings. */
function statusJson(status: object): string {
  return `${JSON.stringify(status, (_, value: unknown) => (typeof value === 'bigint' ? value.toString() : value), 2)}\n`;
}

function statusText(matrix: Matrix, color: boolean): string {
  const registry = matrix.registryConnected ? 'registry connected' : 'no registry';
  const heading = `${printable(matrix.answeredBy)} answers: ${registry}, membership of revision ${matrix.revision}`;
  return `${[heading, '', ...renderMatrix(matrix, { color })].join('\n')}\n`;
}

import { describeActor } from '@xylem/audit/view';
import { escapeUnprintable } from '@xylem/base';
import type { GrpcChannel } from '@xylem/grpc';
import { AccessService } from '@xylem/wire/access';
import type { Command } from 'commander';
import { withRootProxy } from '@xylem/client/cluster/root-proxy-client';
import { loadClientConfig } from '@xylem/client/profiles/config';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { addClientCommand, connectionFlags } from '@xylem/client/options/common';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { describeTarget } from '../../shared/output/connection.ts';

/** Closes the connection whose ID has the given prefix and returns a confirmation. Rejects with a CommandError. */
async function endConnection(channel: GrpcChannel, deadlineMs: number, start: string): Promise<string> {
  const { connections, omission } = await channel.unary(AccessService.listConnections, {}, deadlineMs);
  const [found, ...others] = connections.filter(({ id }) => id.startsWith(start));
  const quoted = JSON.stringify(start);
  if (found === undefined && omission !== undefined) {
    // The root proxy knows whether trying again can help, and fails with UNAVAILABLE or NOT_FOUND accordingly.
    await channel.unary(AccessService.endConnection, { id: start }, deadlineMs);
    return `closed the connection ${quoted}\n`;
  }
  if (found === undefined)
    throw new CommandError(STATUS.noHost, `you have no open connection whose ID starts with ${quoted}; see: xylem top`);
  if (others.length > 0)
    throw new CommandError(
      STATUS.usage,
      `${others.length + 1} connection IDs start with ${quoted}; use a longer prefix`,
    );
  await channel.unary(AccessService.endConnection, { id: found.id }, deadlineMs);
  return `closed the connection from ${escapeUnprintable(describeActor(found))} to ${describeTarget(found)}\n`;
}

export function addKillCommand(program: Command, terminal: Terminal): void {
  addClientCommand(
    program,
    'kill <connection...>',
    'close connections by ID or ID prefix, as shown by xylem top',
  ).action(async (ids: readonly string[], _: unknown, self: Command) => {
    const config = loadClientConfig(connectionFlags(self));
    await withRootProxy(config, async (root) => {
      for (const id of ids) terminal.note(await endConnection(root, config.timeoutMs, id));
    });
  });
}

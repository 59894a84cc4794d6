import { setTimeout as sleep } from 'node:timers/promises';
import { describeActor } from '@xylem/audit/view';
import { formatPort, escapeUnprintable } from '@xylem/base';
import type { GrpcChannel } from '@xylem/grpc';
import { formatApproximateDuration, formatColumns, formatSize } from '@xylem/status';
import { AccessService } from '@xylem/wire/access';
import type { access } from '@xylem/wire/access';
import type { Command } from 'commander';
import { withRootProxy } from '@xylem/client/cluster/root-proxy-client';
import { loadClientConfig } from '@xylem/client/profiles/config';
import { addClientCommand, connectionFlags } from '@xylem/client/options/common';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { markPartial, PARTIAL_OPTION } from '@xylem/client/terminal/partial';
import { formatJsonOutput } from '@xylem/client/terminal/json';
import { describeTarget } from '../../shared/output/connection.ts';

const REFRESH_INTERVAL_MS = 2_000;
/** Length of the displayed ID prefix, enough to distinguish a few thousand connections. */
const ID_PREFIX_LENGTH = 8;
const CLEAR = '\u001b[H\u001b[J';

/** Prints the open connections. On a terminal, refreshes the list until interrupted. */
async function showConnections(
  channel: GrpcChannel,
  deadlineMs: number,
  terminal: Terminal,
  json: boolean,
): Promise<void> {
  const list = (): Promise<access.ListConnectionsResponse> =>
    channel.unary(AccessService.listConnections, {}, deadlineMs);
  let earlier = await list();
  const omission = formatOmission(earlier);
  if (omission !== '' && (json || terminal.rows === undefined)) {
    terminal.note(omission);
    markPartial();
  }
  if (json) return terminal.out(formatJson(earlier));
  if (terminal.rows === undefined) return terminal.out(`${formatTable(earlier, earlier).join('\n')}\n`);
  for (;;) {
    const now = await list();
    const [heading = '', ...lines] = formatTable(now, earlier);
    const visible = lines.slice(0, Math.max(1, terminal.rows - 4));
    const below =
      lines.length > visible.length ? `and ${lines.length - visible.length} more; see: xylem top | less` : '';
    terminal.out(
      `${CLEAR}${formatOmission(now)}${[heading, ...visible, below, 'Press Ctrl-C to quit. To close a connection, run xylem kill ID'].join('\n')}`,
    );
    earlier = now;
    await sleep(REFRESH_INTERVAL_MS);
  }
}

function formatOmission({ omission, leftOut }: access.ListConnectionsResponse): string {
  const gaps = [omission, leftOut > 0 ? `${leftOut} older connections did not fit in the response` : undefined];
  return gaps.map((gap) => (gap === undefined ? '' : `warning: ${escapeUnprintable(gap)}\n`)).join('');
}

/** Formats the connections as a table, busiest first. */
function formatTable(
  { connections }: access.ListConnectionsResponse,
  earlier: access.ListConnectionsResponse,
): string[] {
  if (connections.length === 0) return ['no open connections'];
  const before = new Map(earlier.connections.map((one) => [one.id, one]));
  const rows = connections
    .map((one) => ({ one, rate: transferRates(one, before.get(one.id)) }))
    .toSorted((a, b) => b.rate.up + b.rate.down - a.rate.up - a.rate.down)
    .map(({ one, rate }) => [
      one.id.slice(0, ID_PREFIX_LENGTH),
      escapeUnprintable(describeActor(one)),
      describeTarget(one),
      formatApproximateDuration(Number(one.ageMs)),
      ...[rate.up, rate.down].map((bytes) => `${formatSize(bytes)}/s`),
      ...[one.upBytes, one.downBytes].map((bytes) => formatSize(Number(bytes))),
      escapeUnprintable(one.source),
      describeEncryption(one),
    ]);
  const heading = ['ID', 'USER', 'NODE', 'OPEN FOR', 'SENDS', 'RECEIVES', 'SENT', 'RECEIVED', 'FROM', 'ENCRYPTION'];
  return formatColumns([heading, ...rows]);
}

/**
 * Returns bytes per second since the previous sample. Without a previous sample, measures from when the connection
 * opened.
 */
function transferRates(one: access.LiveConnection, before: access.LiveConnection | undefined) {
  const since = before === undefined || before.ageMs >= one.ageMs ? { ageMs: 0n, upBytes: 0n, downBytes: 0n } : before;
  const seconds = Math.max(1, Number(one.ageMs - since.ageMs)) / 1_000;
  return {
    up: Number(one.upBytes - since.upBytes) / seconds,
    down: Number(one.downBytes - since.downBytes) / seconds,
  };
}

function describeEncryption({ sealed, endToEndSsh }: access.LiveConnection): string {
  if (sealed === true) return 'end to end (sealed)';
  return endToEndSsh === true ? 'end to end (SSH)' : 'per hop';
}

function formatJson({ connections, leftOut, omission }: access.ListConnectionsResponse): string {
  const plain = connections.map(({ id, proxy, user, source, target, ageMs, upBytes, downBytes, ...rest }) => {
    const numbers = { ageMs: Number(ageMs), upBytes: Number(upBytes), downBytes: Number(downBytes) };
    return {
      id,
      proxy,
      user,
      delegate: rest.delegate,
      publishedKey: rest.publishedKey,
      source,
      node: target?.node,
      leaf: target?.leaf,
      port: formatPort(target?.port ?? 0),
      ...numbers,
      sealed: rest.sealed ?? false,
      endToEndSsh: rest.endToEndSsh ?? false,
    };
  });
  return formatJsonOutput({ connections: plain, leftOut, omission });
}

export function addTopCommand(program: Command, terminal: Terminal): void {
  addClientCommand(program, 'top', 'show your open connections; administrators see those of all users')
    .option(...PARTIAL_OPTION)
    .option('--json', 'print as JSON')
    .action(async (options: { json?: boolean }, self: Command) => {
      const config = loadClientConfig(connectionFlags(self));
      await withRootProxy(config, (root) => showConnections(root, config.timeoutMs, terminal, options.json === true));
    });
}

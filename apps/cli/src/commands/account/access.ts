import { setTimeout as sleep } from 'node:timers/promises';
import { escapeUnprintable, parseDuration } from '@xylem/base';
import { formatColumns } from '@xylem/status';
import { EnrolmentError, sendAccessCommand } from '@xylem/api';
import type { AccessCommand, AccessRequestList, AccessRequestView } from '@xylem/api';
import type { Command } from 'commander';
import { loadClientConfig } from '../../client/config.ts';
import { proxyTo } from '../../client/root-proxy-client.ts';
import { CommandError, STATUS } from '../../terminal/exit.ts';
import { readTarget } from '../../terminal/parse-target.ts';
import type { Terminal } from '../../terminal/terminal.ts';
import { addClientCommand, addCommandGroup, connectionFlags } from '../options.ts';
import { toRegistryRequestError } from '../connect/ssh.ts';
import { formatJsonOutput } from '../../terminal/json.ts';

interface RequestFlags {
  readonly for: string;
  readonly reason: string;
  readonly rule?: string;
  readonly wait: boolean;
  readonly waitTimeout: string;
  readonly json?: boolean;
}

const POLL_INTERVAL_MS = 2_000;
const OPEN_STATUSES: ReadonlySet<string> = new Set(['pending', 'approved', 'suspended']);
const DECISIONS = [
  ['approve', "approve another user's request; the access starts now"],
  ['deny', "deny another user's request"],
  ['revoke', 'withdraw a request, or end approved access and close its connections'],
] as const;

const ACCESS_EXAMPLES = `
Examples:
  xylem access request db.berlin --for 1h --reason "restore the orders table"
  xylem access ls
  xylem access approve 3f9c2a71d0`;

/** Registers `xylem access`. */
export function addAccessCommand(program: Command, terminal: Terminal): void {
  const group = addCommandGroup(program, 'access', 'request, approve and revoke temporary access');
  group.addHelpText('after', ACCESS_EXAMPLES);
  addClientCommand(
    group,
    'request <node.site[:port]>',
    'request access and wait for the decision; exits with 77 if denied',
  )
    .requiredOption('--for <duration>', 'how long you need access after approval, such as 30m or 2h')
    .requiredOption('--reason <text>', 'why you need access; shown to approvers and audited')
    .option('--rule <name>', 'policy rule to use for the request, if several match')
    .option('--no-wait', 'print the request and exit without waiting for the decision')
    .option('--wait-timeout <duration>', 'stop waiting after this long and exit with 75', '1h')
    .option('--json', 'print as JSON')
    .action((target: string, flags: RequestFlags, self: Command) => requestAccess(terminal, self, target, flags));
  addClientCommand(group, 'ls', 'list your open requests and those that you can approve or deny')
    .option('--all', 'include denied, revoked and expired requests')
    .option('--json', 'print as JSON')
    .action(async ({ all = false, json = false }: { all?: boolean; json?: boolean }, self: Command) => {
      const list = await send(self, { action: 'list' });
      const requests = list.requests.filter(({ status }) => all || OPEN_STATUSES.has(status));
      // Open requests are listed first. If the list contains a closed request, it therefore includes every open one.
      const omitted = requests.length === list.requests.length ? list.omitted : 0;
      terminal.out(json ? formatJsonOutput({ requests, omitted }) : formatTable(requests, all));
      if (omitted > 0 && !json) terminal.note(`${omitted} older requests are not shown\n`);
    });
  for (const [action, description] of DECISIONS) {
    addClientCommand(group, `${action} <id>`, description)
      .option('--comment <text>', 'a note for the requester and the audit log')
      .option('--json', 'print as JSON')
      .action(async (id: string, { comment = '', json }: { comment?: string; json?: boolean }, self: Command) => {
        printRequest(terminal, onlyRequest(await send(self, { action, id: id.toLowerCase(), comment })), json);
      });
  }
}

async function requestAccess(terminal: Terminal, self: Command, target: string, flags: RequestFlags): Promise<void> {
  readTarget(target);
  readDuration('--for', flags.for);
  const deadline = performance.now() + readDuration('--wait-timeout', flags.waitTimeout);
  const { reason, rule } = flags;
  let request = onlyRequest(await send(self, { action: 'request', target, duration: flags.for, reason, rule }));
  if (!flags.wait) return printRequest(terminal, request, flags.json);
  terminal.note(
    `${formatOutcome(request)}\nWaiting for the decision. If you press Ctrl-C, the request stays pending.\n`,
  );
  while (request.status === 'pending' && performance.now() < deadline) {
    await sleep(Math.min(POLL_INTERVAL_MS, Math.max(0, deadline - performance.now())));
    try {
      request = onlyRequest(await send(self, { action: 'show', id: request.id }));
    } catch (error) {
      // The request is stored, so the wait survives a registry restart or a network failure.
      if (!(error instanceof CommandError && error.status === STATUS.unavailable)) throw error;
    }
  }
  printRequest(terminal, request, flags.json);
  if (request.status !== 'approved') process.exitCode = request.status === 'pending' ? STATUS.temporary : STATUS.denied;
}

function readDuration(flag: string, text: string): number {
  const ms = parseDuration(text) ?? 0;
  if (ms >= 1_000) return ms;
  throw new CommandError(
    STATUS.usage,
    `invalid duration ${JSON.stringify(text)} for ${flag}; use for example 30m or 2h`,
  );
}

async function send(self: Command, command: AccessCommand): Promise<AccessRequestList> {
  try {
    return await sendAccessCommand(loadClientConfig(connectionFlags(self)).identityDir, command, proxyTo);
  } catch (error) {
    if (error instanceof EnrolmentError && error.code === 'unknown')
      throw new CommandError(STATUS.protocol, 'the registry does not support access requests; upgrade it');
    throw toRegistryRequestError(error);
  }
}

function onlyRequest({ requests: [request] }: AccessRequestList): AccessRequestView {
  if (request === undefined) throw new CommandError(STATUS.protocol, 'the registry returned no access request');
  return request;
}

function printRequest(terminal: Terminal, request: AccessRequestView, json = false): void {
  terminal.out(json ? formatJsonOutput({ request }) : `${formatOutcome(request)}\n`);
}

function formatOutcome(request: AccessRequestView): string {
  const { id, status, user, target, approvers, decidedBy, revokedBy, expiresAt, comment } = request;
  const outcomes: Readonly<Partial<Record<string, string>>> = {
    pending: `is pending; ${approvers.join(', ')} can run: xylem access approve ${id}`,
    approved: `was approved by ${decidedBy}; access ends at ${expiresAt}`,
    denied: `was denied by ${decidedBy}`,
    revoked: `was revoked by ${revokedBy}`,
    expired: 'has expired',
  };
  const note = comment === '' ? '' : ` (${comment})`;
  return escapeUnprintable(`request ${id} by ${user} for ${target} ${outcomes[status] ?? `is ${status}`}${note}`);
}

function formatTable(requests: readonly AccessRequestView[], all: boolean): string {
  if (requests.length === 0)
    return all
      ? 'no access requests\n'
      : 'no open access requests; --all also lists denied, revoked and expired requests\n';
  const rows = requests.map(({ id, status, user, target, duration, expiresAt, decidedBy, revokedBy, reason }) => {
    const until = OPEN_STATUSES.has(status) ? expiresAt.replace(/\.\d+Z$/, 'Z') : '-';
    return [id, status, user, target, duration, until, revokedBy ?? decidedBy ?? '-', reason].map(escapeUnprintable);
  });
  const headings = ['ID', 'STATUS', 'USER', 'TARGET', 'FOR', 'EXPIRES', 'BY', 'REASON'];
  return `${formatColumns([headings, ...rows]).join('\n')}\n`;
}

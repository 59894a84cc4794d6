import { parseDuration, parseTargetOrApp } from '@xylem/base';
import { parseLabelSelector } from '@xylem/policy/labels';
import type { AccessCommand, AccessRequestView } from '@xylem/api';
import type { Command } from 'commander';
import {
  formatOutcome,
  formatRequestDetails,
  formatRequestTable,
  isOpen,
} from '@xylem/client/access/access-request-text';
import { isPending, sendAccess, sendForOne, waitForDecisions } from '@xylem/client/access/access-requests';
import { loadClientConfig } from '@xylem/client/profiles/config';
import type { ClientConfig } from '@xylem/client/profiles/config';
import { completeNodeName } from '@xylem/client/cluster/short-names';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { JSON_OPTION, formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import { readLabelInput } from '@xylem/client/terminal/label-input';
import { readTarget } from '@xylem/client/terminal/parse-target';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { markPartial } from '@xylem/client/terminal/partial';
import { addClientCommand, addCommandGroup, append, connectionFlags } from '@xylem/client/options/common';
import { addAccessReportCommand } from './report.ts';
import { selectAdminClient } from '../../shared/admin/local-admin.ts';

interface WaitFlags extends JsonFlag {
  readonly for?: string;
  readonly wait: boolean;
  readonly waitTimeout: string;
}

interface RequestFlags extends WaitFlags {
  readonly for: string;
  readonly reason: string;
  readonly rule?: string;
  readonly label?: string[];
}

type NewRequest = Extract<AccessCommand, { action: 'request' }>;

const DECISIONS = [
  ['approve', "approve another user's request; the access starts now"],
  ['deny', "deny another user's request"],
  ['revoke', 'withdraw a request, or end approved access and close its connections'],
] as const;

const ACCESS_EXAMPLES = `
Examples:
  xylem access request db.berlin --for 1h --reason "restore the orders table"
  xylem access request --label env=prod --for 2h --reason "checkout is down"
  xylem access ls
  xylem access approve 3f9c2a71d0
  xylem access extend 3f9c2a71d0 --for 30m`;

export function addAccessCommand(program: Command, terminal: Terminal): void {
  const group = addCommandGroup(program, 'access', 'request, approve and revoke temporary access');
  group.addHelpText('after', ACCESS_EXAMPLES);
  addRequestCommands(group, terminal);
  addClientCommand(group, 'ls', 'list your open requests and those that you can approve or deny')
    .option('--all', 'include denied, revoked and expired requests')
    .option(...JSON_OPTION)
    .action(async ({ all = false, json = false }: JsonFlag & { all?: boolean }, self: Command) => {
      const list = await sendAccess(selectAdminClient(connectionFlags(self)).config, { action: 'list' });
      const requests = list.requests.filter((request) => all || isOpen(request));
      // Open requests are listed first. If the list contains a closed request, it therefore includes every open one.
      const omitted = requests.length === list.requests.length ? list.omitted : 0;
      if (omitted > 0)
        markPartial('the requests do not fit in one response; for all, run: xylem api /v1/requests --paginate');
      if (json) return terminal.out(formatJsonOutput({ requests, omitted }));
      const empty = all
        ? 'no access requests\n'
        : 'no open access requests; --all also lists denied, revoked and expired requests\n';
      terminal.out(requests.length === 0 ? empty : formatRequestTable(requests));
      if (omitted > 0) terminal.note(`${omitted} older requests are not shown\n`);
    });
  addClientCommand(group, 'show <id>', 'show a request, and the nodes and accounts that it covers')
    .option(...JSON_OPTION)
    .action(async (id: string, { json }: JsonFlag, self: Command) => {
      const request = await sendForOne(selectAdminClient(connectionFlags(self)).config, {
        action: 'show',
        id: id.toLowerCase(),
      });
      terminal.out(json ? formatJsonOutput({ request }) : formatRequestDetails(request));
    });
  for (const [action, description] of DECISIONS) {
    addClientCommand(group, `${action} <id>`, description)
      .option('--comment <text>', 'a note for the requester and the audit log')
      .option(...JSON_OPTION)
      .action(async (id: string, { comment = '', json }: JsonFlag & { comment?: string }, self: Command) => {
        const request = await sendForOne(loadConfig(self), { action, id: id.toLowerCase(), comment });
        terminal.out(json ? formatJsonOutput({ request }) : `${formatOutcome(request)}\n`);
      });
  }
  addAccessReportCommand(group, terminal);
}

function addRequestCommands(group: Command, terminal: Terminal): void {
  const request = addClientCommand(
    group,
    'request [node.site[:port]...]',
    'request access by node, app, label or rule, and wait for the decision; exits with 77 if denied',
  )
    .requiredOption('--for <duration>', 'how long you need access after approval, such as 30m or 2h')
    .requiredOption('--reason <text>', 'why you need access; shown to approvers and audited')
    .option(
      '--label <selector>',
      'request the nodes with this label, such as env=prod (repeatable; all must match)',
      append,
    )
    .option(
      '--rule <name>',
      'request everything that this rule covers; with nodes or --label, request only those nodes under this rule',
    );
  withWaitOptions(request).action(async (typed: string[], flags: RequestFlags, self: Command) => {
    const { for: duration, reason, rule } = flags;
    const targets = flags.label === undefined ? await completeTargets(self, typed) : typed;
    return submit(terminal, self, { action: 'request', ...readScope(targets, flags), duration, reason, rule }, flags);
  });
  const extend = addClientCommand(
    group,
    'extend <id>',
    'request more time for your approved access, and wait for the decision',
  )
    .option('--for <duration>', 'time to add, such as 30m or 2h (default: the duration of the request)')
    .option('--reason <text>', 'why you need more time (default: the reason of the request)');
  withWaitOptions(extend).action((id: string, flags: WaitFlags & { reason?: string }, self: Command) =>
    submit(
      terminal,
      self,
      { action: 'extend', id: id.toLowerCase(), duration: flags.for, reason: flags.reason },
      flags,
    ),
  );
}

function withWaitOptions(command: Command): Command {
  return command
    .option('--no-wait', 'print the request and exit without waiting for the decision')
    .option('--wait-timeout <duration>', 'stop waiting after this long and exit with 75', '1h')
    .option(...JSON_OPTION);
}

/** Adds the site to each name that lacks one, as `xylem ssh` does. */
async function completeTargets(self: Command, typed: readonly string[]): Promise<string[]> {
  const targets: string[] = [];
  for (const text of typed) {
    const [, name, port = ''] = /^([^.:]+)(:.*)?$/.exec(text) ?? [];
    targets.push(name === undefined ? text : `${await completeNodeName(loadConfig(self), name, 'all')}${port}`);
  }
  return targets;
}

function readScope(
  targets: string[],
  { label: labels, rule }: RequestFlags,
): Pick<NewRequest, 'targets' | 'labels' | 'wholeRule'> {
  if (labels !== undefined && targets.length > 0)
    throw new CommandError(STATUS.usage, 'a request is for nodes or for --label, not both; make two requests');
  for (const target of targets) readTarget(target, parseTargetOrApp);
  if (targets.length > 0) return { targets };
  if (labels !== undefined) {
    readLabelInput(() => parseLabelSelector(labels));
    return { labels };
  }
  if (rule !== undefined) return { wholeRule: true };
  throw new CommandError(STATUS.usage, 'nothing to request; add nodes, --label or --rule; see: xylem ls --requestable');
}

/**
 * Sends a new request and waits for every decision. The registry splits a request whose rules have different approvers.
 */
async function submit(terminal: Terminal, self: Command, command: AccessCommand, flags: WaitFlags): Promise<void> {
  if (flags.for !== undefined) readDuration('--for', flags.for);
  const timeoutMs = readDuration('--wait-timeout', flags.waitTimeout);
  const config = loadConfig(self);
  let requests: readonly AccessRequestView[] = (await sendAccess(config, command)).requests;
  if (requests.length === 0) throw new CommandError(STATUS.protocol, 'the registry returned no access request');
  const format = (some: readonly AccessRequestView[]): string =>
    some.map((request) => `${formatOutcome(request)}\n`).join('');
  if (flags.wait) {
    const what = requests.length === 1 ? 'the decision' : `${requests.length} decisions, by different approvers`;
    terminal.note(`${format(requests)}Waiting for ${what}. If you press Ctrl-C, the request stays pending.\n`);
    const print = (request: AccessRequestView): void => (flags.json ? undefined : terminal.out(format([request])));
    requests = await waitForDecisions(config, requests, timeoutMs, print);
    const isRefused = requests.some(({ status }) => status !== 'approved' && status !== 'pending');
    if (isRefused || requests.some(isPending)) process.exitCode = isRefused ? STATUS.denied : STATUS.temporary;
  }
  terminal.out(flags.json ? formatJsonOutput({ request: requests[0], requests }) : format(requests.filter(isPending)));
}

function readDuration(flag: string, text: string): number {
  const ms = parseDuration(text) ?? 0;
  if (ms >= 1_000) return ms;
  throw new CommandError(
    STATUS.usage,
    `invalid duration ${JSON.stringify(text)} for ${flag}; use for example 30m or 2h`,
  );
}

function loadConfig(self: Command): ClientConfig {
  return loadClientConfig(connectionFlags(self));
}

import { escapeUnprintable, parseJson, reportUnconfirmedChange } from '@xylem/base';
import { fetchAllPages } from '@xylem/wire/admin';
import type { Command } from 'commander';
import * as z from 'zod';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { formatJsonOutput } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { markPartial, PARTIAL_OPTION } from '@xylem/client/terminal/partial';
import { adminFlags, append, withAdminOptions } from '@xylem/client/options/common';
import { sendApiRequest } from './json-api.ts';
import type { ApiRequest } from './json-api.ts';
import { buildApiRequest, suggestTypedField } from './fields.ts';
import type { FieldFlags } from './fields.ts';
import { listApiGaps } from './gaps.ts';

const answerSchema = z.record(z.string(), z.unknown());
type Answer = z.output<typeof answerSchema>;

const EXIT_STATUS: Readonly<Record<number, number>> = {
  400: STATUS.usage,
  401: STATUS.denied,
  403: STATUS.denied,
  404: STATUS.noHost,
  405: STATUS.usage,
  429: STATUS.temporary,
  503: STATUS.unavailable,
};

const EXAMPLES = `
Examples:
  xylem api GET /v1/users --paginate
  xylem api PATCH /v1/users/alice -f 'addGroups[]=ops' -F disabled=false
  xylem api PUT /v1/policy -F yaml=@policy.yaml -F expectedVersion=7

The routes are described in docs/reference/api.md.`;

export function addApiCommand(program: Command, terminal: Terminal): void {
  withAdminOptions(program.command('api <method> [path]'))
    .description('call the JSON API; without a method, GET is used, or POST if there are fields')
    .option('-f, --raw-field <name=value>', 'send a string; name[]=value adds to a list (repeatable)', append)
    .option(
      '-F, --field <name=value>',
      'like -f, but sends true, false and integers as JSON values, and @FILE as the contents of that file',
      append,
    )
    .option('--input <file>', 'send this file as the body; - reads standard input')
    .option('--paginate', 'fetch every page of a list, and print them as one')
    .option(...PARTIAL_OPTION)
    .addHelpText('after', EXAMPLES)
    .action(async (first: string, path: string | undefined, flags: FieldFlags & { paginate?: true }, self: Command) => {
      const request = buildApiRequest(path === undefined ? [first] : [first, path], flags);
      if (flags.paginate && request.method !== 'GET')
        throw new CommandError(STATUS.usage, '--paginate works only with GET');
      const send = (each: ApiRequest): Promise<Answer> => fetchAnswer(each, self, terminal);
      const answer = flags.paginate ? await fetchEveryPage(request, send) : await send(request);
      terminal.out(formatJsonOutput(answer));
      for (const gap of listApiGaps(answer, flags.paginate ? undefined : request.url)) {
        terminal.note(`warning: ${escapeUnprintable(gap)}\n`);
        markPartial();
      }
    });
}

/** Prints the body of an error response too, so that a script can read the error code. */
async function fetchAnswer(request: ApiRequest, command: Command, terminal: Terminal): Promise<Answer> {
  const { status, text } = await sendApiRequest(adminFlags(command), request);
  const answer = answerSchema.safeParse(parseJson(text)).data;
  if (answer === undefined)
    throw new CommandError(STATUS.protocol, `the response is not a JSON object (HTTP ${status})`);
  if (status < 300) return reportUnconfirmedChange(answer);
  terminal.out(formatJsonOutput(answer));
  const error = escapeUnprintable([answer['error'], answer['remedy']].filter(Boolean).map(String).join('; '));
  // `-f` and `-F` differ only in a JSON body, because query parameters are always strings.
  const advice = status === 400 && request.body !== '' ? suggestTypedField(command.opts<FieldFlags>(), error) : '';
  const message = `${error}${advice} (HTTP ${status})`;
  if (answer['code'] === 'outcome-unknown') throw new CommandError(STATUS.temporary, message);
  throw new CommandError(EXIT_STATUS[status] ?? STATUS.failed, message);
}

/** Each wait takes 3 s. */
const MAX_INDEX_WAITS = 100;

/** Joins the pages of a list. The entries are the first array in a response. */
async function fetchEveryPage(request: ApiRequest, send: (request: ApiRequest) => Promise<Answer>): Promise<Answer> {
  const url = new URL(request.url, 'https://api.invalid');
  // The audit log is paged backwards in time. A `sinceMs` of 0 marks the last page.
  const isByTime = url.pathname === '/v1/audit-events';
  const [tokenName, nextName, sizeName] = isByTime
    ? ['beforeMs', 'sinceMs', 'enough']
    : ['pageToken', 'nextPageToken', 'pageSize'];
  const pages = await fetchAllPages(async ({ pageToken, pageSize }) => {
    if (pageToken !== '') url.searchParams.set(tokenName, pageToken);
    if (pageToken !== '' && !url.searchParams.has(sizeName)) url.searchParams.set(sizeName, String(pageSize));
    const sendPage = (): Promise<Answer> => send({ ...request, url: url.pathname + url.search });
    let answer = await sendPage();
    // A page of the audit log does not advance while a service builds its index.
    for (let tries = 0; isByTime && answer[nextName] === pageToken && tries < MAX_INDEX_WAITS; tries += 1)
      answer = await sendPage();
    const next = answer[nextName];
    return { answer, nextPageToken: typeof next !== 'string' || (isByTime && next === '0') ? '' : next };
  });
  const last = pages.at(-1)?.answer ?? {};
  const list = Object.keys(last).find((key) => Array.isArray(last[key]));
  const joined = list === undefined ? last : { ...last, [list]: pages.flatMap(({ answer }) => answer[list]) };
  // A service may have been missing from any page, not only from the last.
  const silent = isByTime ? [...new Set(pages.flatMap(({ answer }) => answer['silent'] ?? []))] : [];
  const omission = pages.find(({ answer }) => answer['omission'])?.answer['omission'];
  return {
    ...joined,
    ...(omission !== undefined && { omission }),
    ...(silent.length > 0 && { silent, isComplete: false }),
  };
}

/** `xylem db connect`, which runs a database's own client against a private local socket. */
import { mkdtempSync, rmSync } from 'node:fs';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { foldCase, formatTarget, isName } from '@xylem/base';
import type { Endpoint } from '@xylem/connection';
import { maxSocketPathBytes, usesNamedPipes } from '@xylem/platform';
import type { ClientConfig } from '@xylem/client/profiles/config';
import { listDatabases } from '@xylem/client/cluster/known-databases';
import type { DatabaseTarget } from '@xylem/client/cluster/known-databases';
import { ApprovalDeniedError } from '@xylem/client/dial/dial-errors';
import { Dialler } from '@xylem/client/dial/dialler';
import { cacheNames, formatSuggestion } from '@xylem/client/cluster/name-cache';
import { nameProfileInRemedies } from '@xylem/client/profiles/profiles';
import { fetchNodes, selectRequestable } from '@xylem/client/cluster/requestable-nodes';
import { assertPinnedIfAny } from '@xylem/client/cluster/short-names';
import { forwardConnection } from '@xylem/client/local/forward';
import type { ForwardDialler } from '@xylem/client/local/forward';
import { listenOnLoopback, listenOnUnixSocket } from '@xylem/client/local/local-port';
import type { LocalListener } from '@xylem/client/local/local-port';
import { LocalUsers } from '@xylem/client/local/local-users';
import { PendingTasks } from '@xylem/client/local/pending-tasks';
import { serviceEnvironment, variable } from '@xylem/client/terminal/config';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { readTarget } from '@xylem/client/terminal/parse-target';
import { canPrompt } from '@xylem/client/terminal/prompt';
import { runInForeground } from '@xylem/client/terminal/foreground';
import type { Note, Terminal } from '@xylem/client/terminal/terminal';
import { ApprovalRequiredError, chooseRule, offerRequest } from '@xylem/client/access/request-offer';
import { findTemporaryDirectory } from '@xylem/client/host/temporary-directory';
import { FEATURE as DIAL_HOOKS } from './dial/index.ts';
import { findClientProgram, planClientRun } from './client-program.ts';

export interface ConnectRequest {
  readonly name: string;
  readonly database: string | undefined;
  readonly client: string | undefined;
  readonly args: readonly string[];
}

/**
 * How long the first connection, which is dialled before the client starts, is kept for the client. Shorter than the
 * agent's login timeout.
 */
const FIRST_CONNECTION_MS = 3_000;

/** Resolves with the client's exit status. Rejects with a CommandError if the client was not started. */
export async function connectToDatabase(
  config: ClientConfig,
  request: ConnectRequest,
  terminal: Terminal,
): Promise<number> {
  const note: Note = (text) => terminal.note(nameProfileInRemedies(text, config.identityDir));
  const response = await fetchNodes(config, '');
  const { nodes } = cacheNames(config, response);
  const { protocol, ...target } = selectDatabase(config.identityDir, request.name, listDatabases(response), nodes);
  const program = request.client ?? findClientProgram(protocol, variable('PATH') ?? '');
  const dialler = new Dialler(config, note, { isWatched: true, hooks: [DIAL_HOOKS] });
  const dials = new PendingTasks();
  let listener: LocalListener | undefined;
  let first: Endpoint | undefined;
  const dropFirst = (): void => {
    if (first !== undefined)
      dialler
        .toStream(first)
        .on('error', () => undefined)
        .destroy();
    first = undefined;
  };
  try {
    // Dial before the client takes over the terminal, so that Xylem can still prompt the user, and can report a refusal
    // with its own exit status.
    first = await dialler.dial(target).catch(async (error: unknown) => {
      const node = selectRequestable(response).find(({ name, leaf }) => name === target.node && leaf === target.leaf);
      if (!(error instanceof ApprovalDeniedError) || node === undefined || !canPrompt()) throw error;
      const requestable = { rule: await chooseRule(node.rules, note), maxDurationMs: Number(node.maxDurationMs) };
      await offerRequest(config, new ApprovalRequiredError(formatTarget(target), requestable), note);
      return dialler.dial(target);
    });
    setTimeout(dropFirst, FIRST_CONNECTION_MS).unref();
    const route: ForwardDialler = {
      dial: async () => {
        const ready = first;
        first = undefined;
        return ready ?? dialler.dial(target);
      },
      carry: (node, socket) => dialler.carry(node, socket),
      refuse: (failed) => dialler.refuse(failed),
    };
    const serve = (socket: Socket): void => dials.add(forwardConnection(route, target, socket, note));
    listener = await listenPrivately(target.port, serve, note);
    const local = { port: listener.port ?? target.port, socketFile: usesNamedPipes() ? undefined : listener.name };
    const login = { ...local, protocol, user: dialler.user, database: request.database };
    const { args, env } = planClientRun(login, request.args, serviceEnvironment());
    const status = await runInForeground([program, ...args], env);
    // Finish pending connections, because a client may exit right after it has sent a cancel request.
    await listener.drain();
    await dials.settled();
    return status;
  } finally {
    dropFirst();
    listener?.close();
    dialler.close();
  }
}

/**
 * Finds the database that `<node>[.<site>][:port]` names. A short name must be unique even among the databases that
 * need an access request, so that an approval never changes which database the name selects.
 */
export function selectDatabase(
  identityDir: string,
  text: string,
  databases: readonly DatabaseTarget[],
  nodes: readonly string[],
): DatabaseTarget {
  const short = foldCase(text);
  const given = isName(short) ? undefined : readTarget(text);
  const wanted = given === undefined ? short : `${given.node}.${given.leaf}`;
  const shorten = (name: string): string => (given === undefined ? (name.split('.')[0] ?? '') : name);
  const byName = new Map(databases.map((each) => [`${each.node}.${each.leaf}`, each]));
  const matches = [...byName.keys()].filter((name) => shorten(name) === wanted).toSorted();
  if (matches.length > 1)
    throw new CommandError(STATUS.usage, `the name ${wanted} is ambiguous; use one of ${matches.join(', ')}`);
  const found = byName.get(matches[0] ?? '');
  if (found !== undefined && given === undefined) assertPinnedIfAny(identityDir, short, `${found.node}.${found.leaf}`);
  if (found !== undefined) return { ...found, port: given?.port || found.port };
  const plain = nodes.find((name) => shorten(name) === wanted);
  if (plain !== undefined) {
    const remedy = `reach it with xylem forward ${plain}, or run xylem db add on its agent's machine`;
    throw new CommandError(STATUS.noHost, `${plain} is an ordinary node, not a database; ${remedy}`);
  }
  const suggestion = formatSuggestion(wanted, [...new Set([...byName.keys()].map(shorten))], 'xylem ls');
  throw new CommandError(STATUS.noHost, `database ${wanted} is unknown or not accessible to you${suggestion}`);
}

/**
 * Opens a listener that only the current OS user can use: a socket in a private directory or, on Windows, a TCP port on
 * which each peer is checked.
 */
async function listenPrivately(port: number, serve: (socket: Socket) => void, note: Note): Promise<LocalListener> {
  if (usesNamedPipes()) return listenOnLoopback(0, new LocalUsers('me'), serve, note);
  const name = `.s.PGSQL.${port}`;
  // Require an absolute path without commas: libpq splits its host at commas, and treats a relative path as a host
  // name.
  const isUsable = (parent: string): boolean =>
    Buffer.byteLength(join(parent, 'xylem-db-XXXXXX', name)) <= maxSocketPathBytes() && /^\/[^,]*$/.test(parent);
  const directory = mkdtempSync(join(findTemporaryDirectory(isUsable), 'xylem-db-'));
  process.once('exit', () => rmSync(directory, { recursive: true, force: true }));
  return listenOnUnixSocket(join(directory, name), serve);
}

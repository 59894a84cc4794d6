/** The operations of the web UI's terminals and file browser. */
import { parseTarget } from '@xylem/base';
import { sendJsonResponse } from '@xylem/proxy/http/respond';
import { socketOperation, webOperation } from '@xylem/proxy/operations/operation';
import type { Operation } from '@xylem/proxy/operations/operation';
import type { FilesApi } from './files/files-api.ts';
import type { Terminals } from './terminals/terminals.ts';

const FILES_PATH = '/api/files/';
const SEGMENT = /^[^/]+$/;

interface SshServices {
  readonly ssh: { readonly terminals: Terminals; readonly files: FilesApi };
}

export const SSH_OPERATIONS: readonly Operation<SshServices>[] = [
  webOperation({
    route: 'GET /api/terminals',
    caller: 'user',
    handle: ({ response, principal }, { ssh }) => sendJsonResponse(response, ssh.terminals.of(principal.user)),
  }),
  socketOperation({
    route: 'WEBSOCKET /terminals/open/*',
    caller: 'user',
    accept: (address, { ssh }) => {
      const parsed = parseTarget(address, 'required');
      if (!SEGMENT.test(address) || !parsed.ok) return undefined;
      return (socket, authenticate) => ssh.terminals.open(socket, parsed.target, authenticate());
    },
  }),
  socketOperation({
    route: 'WEBSOCKET /terminals/resume/*',
    caller: 'user',
    accept: (id, { ssh }) =>
      SEGMENT.test(id) ? (socket, authenticate) => ssh.terminals.resume(socket, id, authenticate()) : undefined,
  }),
  socketOperation({
    route: 'WEBSOCKET /terminals/watch/*',
    caller: 'user',
    accept: (code, { ssh }) =>
      SEGMENT.test(code) ? (socket, authenticate) => ssh.terminals.watch(socket, code, authenticate) : undefined,
  }),
  webOperation({
    route: `ANY ${FILES_PATH}*`,
    caller: 'user',
    handle: ({ rest, request, response, principal }, { ssh }) => ssh.files.serve(rest, request, response, principal),
  }),
];

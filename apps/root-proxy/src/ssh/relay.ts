import { addAbortListener } from 'node:events';
import type { Duplex } from 'node:stream';
import type { ClientChannel, PseudoTtyInfo, ServerChannel, Session } from 'ssh2';
import { messageOf } from '@xylem/base';
import type { Recording } from '../recordings/recording.ts';
import { paced } from './limits.ts';
import type { NodeLogin } from './node-ssh.ts';
import { endStalled } from './stalled.ts';

type Client = NodeLogin['client'];
type Open = (client: Client, done: (error: Error | undefined, channel: ClientChannel) => void) => void;

/** Names and values of one session. */
const MAX_ENVIRONMENT = 16_384;
/** As ssh itself says that it has failed. */
const FAILED = 255;

/**
 * Passes one session of a plain SSH client on to the node: a shell, a command, or a subsystem such as SFTP.
 *
 * @param node Where the user is logged in. Rejects with an error for the user.
 * @param gone The client's connection has ended.
 * @param closed Called when the client has closed the session.
 */
export function relaySession(
  session: Session,
  socket: Duplex,
  node: Promise<NodeLogin>,
  gone: AbortSignal,
  closed: () => void,
): void {
  const env = environmentOf(session);
  let [isStarted, isOver] = [false, false];
  let pty: PseudoTtyInfo | undefined;
  let recording: Recording | undefined;
  let inner: ClientChannel | undefined;
  const end = (): void => {
    isOver = true;
    void recording?.end();
    inner?.close();
  };
  /** @param command Empty for a shell. */
  const open = async (outer: ServerChannel, command: string, how: Open): Promise<void> => {
    // A channel whose reader has stopped says nothing of its end.
    const listener = addAbortListener(gone, end);
    outer.once('close', () => listener[Symbol.dispose]());
    outer.once('close', end).once('close', closed);
    // The node may still print errors when the client has closed the session. A channel closes only when everything was read.
    outer.stderr.on('error', () => inner?.stderr.resume());
    try {
      const { user, client, isRecorded, record } = await node;
      if (isRecorded && pty === undefined) {
        throw new Error('the policy wants this node recorded, so only terminals are open there: ssh -t');
      }
      recording = await record({ columns: pty?.cols ?? 0, rows: pty?.rows ?? 0 });
      if (command !== '') recording?.output(Buffer.from(`$ ${command}\r\n`));
      void recording?.failed.then((detail) => fail(outer, detail));
      inner = await opened(client, how);
      inner.on('data', (piece: Buffer) => recording?.output(piece));
      join(outer, inner);
      endStalled(inner, user, end);
    } catch (error) {
      fail(outer, messageOf(error));
      // The client may never close its end.
      isOver = true;
    }
    if (isOver) end();
  };
  session.on('pty', (accept, _reject, info) => {
    pty = info;
    accept?.();
  });
  session.on('window-change', (accept, _reject, size) => {
    if (pty !== undefined) pty = { ...pty, ...size };
    recording?.resize(size.cols, size.rows);
    inner?.setWindow(size.rows, size.cols, size.height, size.width);
    accept?.();
  });
  session.on('signal', (accept, _reject, { name }) => {
    inner?.signal(name);
    accept?.();
  });
  /** A session runs one thing (RFC 4254, 6.5), and has no channel for a second one. */
  const start = (accept: () => ServerChannel, reject: (() => void) | undefined, command: string, how: Open): void => {
    if (isStarted) return reject?.();
    isStarted = true;
    void open(paced(accept(), socket), command, how);
  };
  session.on('shell', (accept, reject) =>
    start(accept, reject, '', (client, done) => client.shell(pty ?? false, { env }, done)),
  );
  session.on('exec', (accept, reject, { command }) => {
    const options = pty === undefined ? { env } : { env, pty };
    start(accept, reject, command, (client, done) => client.exec(command, options, done));
  });
  session.on('subsystem', (accept, reject, { name }) =>
    start(accept, reject, name, (client, done) => client.subsys(name, done)),
  );
}

/** Fills as the client sets variables. */
function environmentOf(session: Session): Record<string, string> {
  const env: Record<string, string> = {};
  let characters = 0;
  session.on('env', (accept, _reject, { key, val }) => {
    characters += key.length + val.length;
    if (characters <= MAX_ENVIRONMENT) env[key] = val;
    accept?.();
  });
  return env;
}

function opened(client: Client, how: Open): Promise<ClientChannel> {
  return new Promise((resolve, reject) => {
    how(client, (error, channel) => (error === undefined ? resolve(channel) : reject(error)));
  });
}

function fail(outer: ServerChannel, detail: string): void {
  outer.stderr.write(`xylem: ${detail}\r\n`);
  outer.exit(FAILED);
  outer.end();
  // Its end is seen behind what the client has sent.
  outer.resume();
}

function join(outer: ServerChannel, inner: ClientChannel): void {
  outer.pipe(inner);
  inner.pipe(outer, { end: false });
  inner.stderr.pipe(outer.stderr, { end: false });
  inner.on('exit', (code: number | null, signal?: string, isCoreDumped?: boolean, detail?: string) => {
    if (code !== null) outer.exit(code);
    else outer.exit((signal ?? 'KILL').replace(/^SIG/, ''), isCoreDumped === true, detail ?? '');
  });
  inner.once('close', () => outer.end());
}

/** The web UI's terminals, spoken to as its page does. */
import { eventually } from '@xylem/testkit/eventually';
import { WebSocket } from 'ws';
import * as z from 'zod';
import type { Attempt } from '../../oracle/steps.ts';
import { Transcript, awaitGreeting, refused } from '../channel.ts';
import type { Channel, Observation } from '../channel.ts';
import type { ModelDeployment } from '../deployment.ts';
import { recordingMark } from '../recordings.ts';

const controlMessage = z.object({
  kind: z.string(),
  id: z.string().optional(),
  code: z.string().optional(),
  detail: z.string().optional(),
});
/** The messages after which a terminal shows nothing more, or only if the user enters a password. */
const ENDINGS: ReadonlySet<string> = new Set(['ended', 'moved', 'login', 'challenge']);

/** One browser's WebSocket to a terminal. */
class Viewer implements Channel {
  readonly transcript = new Transcript();
  id = '';
  shareCode = '';
  readonly #socket: WebSocket;

  constructor({ root, people }: ModelDeployment, { as = '', account }: Attempt, path: string) {
    const headers = { authorization: `Bearer ${people.session(as).token}` };
    this.#socket = new WebSocket(`ws://${root}/terminals/${path}`, { headers })
      .on('open', () => this.send({ kind: 'start', login: account ?? '', columns: 200, rows: 24 }))
      .on('message', (data: Buffer, isBinary) => (isBinary ? this.transcript.add(data) : this.#receive(data)))
      .on('error', (error) => this.transcript.end(error.message))
      .on('close', (code, reason) => this.transcript.end(`closed with ${code} ${reason.toString()}`));
  }

  readonly write = (data: string | Buffer): void => this.#socket.send(Buffer.from(data));

  send(control: object): void {
    if (this.#socket.readyState === WebSocket.OPEN) this.#socket.send(JSON.stringify(control));
  }

  isOpen(): Promise<boolean> {
    return this.transcript.echoes(this.write);
  }

  /** Ends the shell too, unless this viewer only watches it. */
  readonly close = (): void => {
    this.send({ kind: 'end' });
    this.#socket.close();
  };

  #receive(data: Buffer): void {
    const { kind, id, code, detail } = controlMessage.parse(JSON.parse(data.toString()));
    this.id = id ?? this.id;
    this.shareCode = code ?? this.shareCode;
    if (ENDINGS.has(kind)) this.transcript.end(`${kind}: ${detail}`);
  }
}

/** A shell, which keeps its place among the open connections when another browser takes it over. */
class Terminal implements Channel {
  viewer: Viewer;

  constructor(viewer: Viewer) {
    this.viewer = viewer;
  }

  isOpen(): Promise<boolean> {
    return this.viewer.isOpen();
  }

  close(): void {
    this.viewer.close();
  }
}

function findTerminal({ channels }: ModelDeployment, { terminal = '' }: Attempt): Terminal {
  const found = channels.get(terminal);
  if (found instanceof Terminal) return found;
  throw new Error(`there is no terminal ${terminal}`);
}

export async function openTerminal(
  deployment: ModelDeployment,
  attempt: Attempt,
  userId: number,
): Promise<Observation> {
  const viewer = new Viewer(
    deployment,
    attempt,
    `open/${deployment.nodes.locate(attempt.target, attempt.isRespelled).text}`,
  );
  const seen = await awaitGreeting(viewer);
  if (seen.kind !== 'allowed') return seen;
  viewer.write(recordingMark(userId));
  return { ...seen, channel: new Terminal(viewer) };
}

export async function reattachTerminal(deployment: ModelDeployment, attempt: Attempt): Promise<Observation> {
  const terminal = findTerminal(deployment, attempt);
  const viewer = new Viewer(deployment, attempt, `resume/${terminal.viewer.id}`);
  const isShown = (await viewer.transcript.find(/./s)) !== undefined;
  if (!isShown) {
    viewer.close();
    return refused(viewer.transcript.ending ?? '');
  }
  terminal.viewer = viewer;
  // The greeting may have left the scrollback, so the account is not observed again.
  return { kind: 'allowed', detail: attempt.account };
}

export async function watchTerminal(deployment: ModelDeployment, attempt: Attempt): Promise<Observation> {
  const terminal = findTerminal(deployment, attempt);
  if (terminal.viewer.shareCode === '') terminal.viewer.send({ kind: 'share', isShared: true });
  const code = await eventually('the link of a shared terminal', () => terminal.viewer.shareCode || undefined);
  const { transcript, close } = new Viewer(deployment, attempt, `watch/${code}`);
  const isOpen = (): Promise<boolean> => transcript.echoes(terminal.viewer.write);
  if ((await transcript.find(/./s)) !== undefined) return { kind: 'allowed', channel: { isOpen, close } };
  close();
  return refused(transcript.ending ?? '');
}

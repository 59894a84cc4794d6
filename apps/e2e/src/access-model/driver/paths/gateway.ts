/** The paths through the SSH gateway. The client never answers a prompt for a second factor. */
import type { Duplex } from 'node:stream';
import ssh2 from 'ssh2';
import type { Client, ConnectConfig } from 'ssh2';
import * as z from 'zod';
import type { Attempt } from '../../oracle/steps.ts';
import { DEADLINE_MS, Transcript, awaitGreeting, refused } from '../channel.ts';
import type { Observation } from '../channel.ts';
import type { ModelDeployment } from '../deployment.ts';
import { recordingMark } from './terminals.ts';

type OpenChannel = (client: Client, done: (error: Error | undefined, stream: Duplex) => void) => void;

const openShell: OpenChannel = (client, done) => void client.shell(done);

/** Logs in to the gateway, opens one channel and waits for the node's greeting on it. */
function converse(
  deployment: ModelDeployment,
  credentials: ConnectConfig & { readonly code?: string },
  open: OpenChannel,
  mark = '',
): Promise<Observation> {
  const client = new ssh2.Client();
  const transcript = new Transcript();
  let channel: Duplex | undefined;
  client.on('error', (error) => transcript.end(error.message));
  client.on('close', () => transcript.end('the gateway closed the connection'));
  client.on('keyboard-interactive', (_name, _instruction, _language, [prompt], answer) => {
    if (prompt?.prompt === 'Code: ' && credentials.code !== undefined) answer([credentials.code]);
    else transcript.end(`the gateway asked for: ${prompt?.prompt}`);
  });
  client.on('ready', () =>
    open(client, (error, stream) => {
      if (error) return transcript.end(error.message);
      channel = stream;
      stream.on('data', (chunk: Buffer) => transcript.add(chunk));
      for (const event of ['error', 'close']) stream.on(event, () => transcript.end('the channel was closed'));
      if (mark !== '') stream.write(mark);
    }),
  );
  const sock = deployment.connectToRoot().setNoDelay();
  client.connect({ ...credentials, sock, tryKeyboard: true, readyTimeout: DEADLINE_MS });
  return awaitGreeting({ transcript, write: (text) => void channel?.write(text), close: () => void sock.destroy() });
}

/** Logs in with a code from the web UI, so that the connection belongs to an existing login. */
async function converseAsLogin(
  deployment: ModelDeployment,
  { as = '' }: Attempt,
  username: string,
  open: OpenChannel,
  mark = '',
): Promise<Observation> {
  const { status, text } = await deployment.fetch('/api/link', deployment.people.session(as).token, {});
  if (status !== 200) return refused(text);
  const { link: code } = z.object({ link: z.string() }).parse(JSON.parse(text));
  return converse(deployment, { username, code }, open, mark);
}

export function gatewayShell(deployment: ModelDeployment, attempt: Attempt, userId: number): Promise<Observation> {
  const username = `${attempt.account}@${deployment.nodes.locate(attempt.target).text}`;
  return converseAsLogin(deployment, attempt, username, openShell, recordingMark(userId));
}

export function gatewayKey(deployment: ModelDeployment, attempt: Attempt, userId: number): Promise<Observation> {
  const username = `${attempt.account}@${deployment.nodes.locate(attempt.target).text}`;
  const privateKey = deployment.people.person(attempt.as ?? '').sshKey.private;
  return converse(deployment, { username, privateKey }, openShell, recordingMark(userId));
}

export function gatewayJump(deployment: ModelDeployment, attempt: Attempt): Promise<Observation> {
  const { name, port } = deployment.nodes.locate(attempt.target);
  return converseAsLogin(deployment, attempt, 'jump', (client, done) => client.forwardOut('', 0, name, port, done));
}

export function gatewayLocal(deployment: ModelDeployment, attempt: Attempt): Promise<Observation> {
  const { nodes } = deployment;
  return converseAsLogin(deployment, attempt, `${attempt.account}@${nodes.locate('web:ssh').text}`, (client, done) =>
    client.forwardOut('', 0, 'localhost', nodes.locate(attempt.target).port, done),
  );
}

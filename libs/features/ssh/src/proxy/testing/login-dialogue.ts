/** Answers a node's login prompts as a user of the SSH gateway or the web terminal would. */
import { on, once } from 'node:events';
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TerminalClientMessage, TerminalServerMessage } from '../terminals/messages.ts';
import { WebSocket } from 'ws';
import { runScript } from './ssh-deployment.ts';
import type { ScriptResult, SshDeployment } from './ssh-deployment.ts';

/** Logs in with OpenSSH and a registered key, and gives the answers in turn. */
export async function answerWithSsh(
  deployment: SshDeployment,
  node: string,
  login: string,
  answers: readonly string[],
): Promise<ScriptResult & { prompts: string[] }> {
  const directory = mkdtempSync(join(deployment.directory, 'askpass-'));
  const [askpass, log] = [join(directory, 'askpass'), join(directory, 'prompts')];
  writeFileSync(join(directory, 'answers'), answers.join('\n'));
  const script = `#!/bin/sh\necho "$1" >> ${log}\nsed -n "$(wc -l < ${log})p" ${directory}/answers\n`;
  writeFileSync(askpass, script, { mode: 0o700 });
  const destination = `${deployment.options()} -p ${deployment.port} ${login}@${node}.berlin:80@127.0.0.1`;
  const env = { SSH_ASKPASS: askpass, SSH_ASKPASS_REQUIRE: 'force' };
  const result = await runScript(`ssh -o LogLevel=INFO ${destination} echo welcome`, env);
  const lines = readFileSync(log, 'utf8').trimEnd().split('\n');
  return { ...result, prompts: lines.map((line) => line.replace(/^\(\S+\) /, '').trim()) };
}

/** Opens a web terminal, answers each prompt with the next response, and returns what the terminal received. */
export async function answerInBrowser(
  deployment: SshDeployment,
  name: string,
  login: string,
  responses: TerminalClientMessage[],
): Promise<{ readonly questions: TerminalServerMessage[]; readonly output: string; readonly messages: string }> {
  const headers = { authorization: `Bearer ${deployment.world.token('alice')}` };
  const socket = new WebSocket(`ws://127.0.0.1:${deployment.port}/terminals/open/${name}.berlin:80`, { headers });
  await once(socket, 'open');
  socket.send(JSON.stringify({ kind: 'start', login, columns: 80, rows: 24 }));
  const questions: TerminalServerMessage[] = [];
  let [output, messages] = ['', ''];
  for await (const [data, isBinary] of on(socket, 'message', { close: ['close'] })) {
    const message = isBinary ? undefined : (JSON.parse(String(data)) as TerminalServerMessage);
    if (message === undefined) output += String(data);
    else messages += String(data);
    if (message?.kind === 'open') socket.send(Buffer.from('echo wel""come\n'));
    if (message?.kind === 'login' || message?.kind === 'challenge') {
      questions.push(message);
      socket.send(JSON.stringify(responses.shift()));
    }
    if (output.includes('welcome')) socket.send(JSON.stringify({ kind: 'end' }));
  }
  return { questions, output, messages };
}

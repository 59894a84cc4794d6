/** Tests that OpenSSH shows why the gateway ended a connection whose access was withdrawn. */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, beforeEach, test } from 'node:test';
import { startSshd } from '@xylem/testkit';
import type { SshdProcess } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { runScript, SSH_ACCOUNT, SSH_POLICY, SshDeployment } from '../testing/ssh-deployment.ts';
import type { ScriptResult } from '../testing/ssh-deployment.ts';

const DENYING = `${SSH_POLICY}  - { name: closed, deny: [everyone], leaves: ['*'], nodes: ['*:80'] }\n`;
const CAUSE = /xylem: [^\n]*rule closed/;

let sshd: SshdProcess;
let deployment: SshDeployment;

before(async () => {
  sshd = await startSshd();
  deployment = await SshDeployment.start({ web: sshd });
});
beforeEach(async () => {
  await deployment.setPolicy(SSH_POLICY);
  // The agent learns of the policy after the root proxy.
  let status: number | null = 1;
  while (status !== 0) ({ status } = await runScript(`ssh ${deployment.destination('web')} true`));
});
after(async () => {
  await deployment.world.close();
  await sshd.dispose();
});

/** Runs ssh, and sets the policy once it has logged in. */
async function interrupt(args: string, policy: string): Promise<ScriptResult> {
  const marker = join(deployment.directory, randomUUID());
  const announce = `-o PermitLocalCommand=yes -o 'LocalCommand=touch ${marker}'`;
  const result = runScript(`ssh ${announce} ${args.replace('MARKER', `${marker}.session`)}`);
  const awaited = args.includes('MARKER') ? `${marker}.session` : marker;
  await eventually('ssh has logged in', () => existsSync(awaited));
  await deployment.setPolicy(policy);
  return result;
}

const COMMAND = "'touch MARKER; while echo; do sleep 0.1; done'";

test('a session prints the cause once and fails', async () => {
  const { status, err } = await interrupt(`${deployment.destination('web')} ${COMMAND}`, DENYING);
  assert.deepEqual([status, err.split(CAUSE).length - 1], [255, 1], err);
});

test('a connection without a session is disconnected with the cause', async () => {
  assert.match((await interrupt(`-N ${deployment.destination('web')}`, DENYING)).err, CAUSE);
});

test('a jump host connection is disconnected with the cause', async () => {
  const jump = `-o 'ProxyCommand=ssh ${deployment.options()} -p ${deployment.port} -W web.berlin:80 jump@127.0.0.1'`;
  const { err } = await interrupt(`${deployment.options()} ${jump} ${SSH_ACCOUNT}@web.berlin ${COMMAND}`, DENYING);
  assert.match(err, CAUSE);
});

test('a session that a new seal rule closes is told to connect again', async () => {
  const sealing = DENYING.replace('deny:', 'seal:');
  const { err } = await interrupt(`${deployment.destination('web')} ${COMMAND}`, sealing);
  assert.match(err, /rule closed of the policy\); connect again with xylem forward, proxy, connect or ssh/);
});

/** Checks that the user gets into a machine that is reachable, and that its certificate opens no other SSH server. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { appendFileSync, globSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { get } from 'node:https';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { eventually } from '@xylem/testkit/eventually';
import { sshDirectory } from './services.ts';
import { MAX_APPS } from './world.ts';
import type { Machine, World } from './world.ts';

const REQUEST_MS = 30_000;

export async function checkEntry(world: World, machine: Machine): Promise<void> {
  const { name, site, nodeHost } = machine;
  const enter = async (what: string, attempt: () => Promise<string>): Promise<void> => {
    let last = '';
    const isIn = async (): Promise<boolean> => (last = await attempt()).includes(`hello from ${nodeHost}\n`);
    await eventually(what, isIn, { timeoutMs: world.options.patienceMs, intervalMs: 2_000 }).catch(() => {
      throw new Error(`${name} is reachable, but ${what} fails: ${last}`);
    });
  };
  if (Number(site.slice(1)) <= MAX_APPS) await enter('its app', () => openApp(world, site).catch(String));
  const ssh = ['ssh', '-o', 'BatchMode=yes', `root@shell.${site}`, 'true'];
  await enter('ssh', () => world.laptop.run(ssh, '', ['env', 'XYLEM_NO_RESIDENT=1', ...world.laptop.program]));
  if (machine.predecessors !== undefined) await checkRefused(world, machine);
}

/** Follows "Enable SSH certificate logins" in docs/operate/agents.md. No later command removes these keys. */
export async function trustByHand(machine: Machine, world: World): Promise<void> {
  const output = await world.laptop.run(['ssh-authority', `shell.${machine.site}`]);
  const keys = output.match(/ssh-ed25519 \S+/g) ?? assert.fail(output);
  // The comments are left out, because `xylem join` would recognize the keys by them.
  appendFileSync(join(sshDirectory(world, machine.nodeHost), 'xylem_authority'), `${keys.join('\n')}\n`);
}

async function openApp(world: World, site: string): Promise<string> {
  const host = `${site}.apps.test`;
  // This process keeps the real time, at which the server's certificate may not be valid yet.
  const request = get({
    host: world.host,
    port: world.port,
    servername: host,
    headers: { Host: host, 'Xylem-Authorization': `Bearer ${world.accessToken}` },
    rejectUnauthorized: false,
    agent: false,
    signal: AbortSignal.timeout(REQUEST_MS),
  });
  const [response] = (await once(request, 'response')) as [IncomingMessage];
  return `${response.statusCode} ${await text(response)}`;
}

/** Offers a machine's certificate directly to its own SSH server, and to those of earlier sites with the same name. */
async function checkRefused(world: World, { name, site, nodeHost, predecessors = [] }: Machine): Promise<void> {
  const [certificate] = globSync(join(world.laptop.home, `.config/**/ssh/shell.${site}[^0-9]*-cert.pub`));
  assert.ok(certificate, `xylem ssh saved no certificate for ${name}`);
  const options = ['BatchMode=yes', 'StrictHostKeyChecking=no', 'UserKnownHostsFile=/dev/null'];
  const key = certificate.replace(/-cert\.pub$/, '');
  const args = ['-F', '/dev/null', ...options.flatMap((each) => ['-o', each]), '-i', key];
  const logIn = (host: string): Promise<string> => world.laptop.run([...args, `root@${host}`], '', ['ssh']);
  assert.match(await logIn(nodeHost), /hello from/);
  for (const host of predecessors) {
    const result = await logIn(host);
    assert.ok(result.includes('Permission denied'), `the certificate for ${name} opens the earlier ${site}: ${result}`);
  }
}

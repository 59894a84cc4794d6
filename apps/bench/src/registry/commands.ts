/** What administrators do while the registry benchmark runs. */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { childEnvironment, xylemCommand } from '@xylem/harness';
import type { ProxyInstance, Rig } from '@xylem/harness';
import { AccessService } from '@xylem/wire/access';
import { WebSocket } from 'ws';

const TIMEOUT_MS = 60_000;

/** Runs a `xylem` command as the rig's user, and resolves with its output. */
export async function runXylem(rig: Rig, proxy: ProxyInstance, ...args: readonly string[]): Promise<string> {
  const [program, ...prefix] = xylemCommand();
  const env = { ...childEnvironment(), XYLEM_CONFIG: rig.clientConfig([proxy.addresses.public]) };
  return (await promisify(execFile)(program, [...prefix, ...args], { env, timeout: TIMEOUT_MS, maxBuffer: Infinity }))
    .stdout;
}

/** Returns the tasks that concern the whole fleet, by name. Each rejects if it fails. */
export function listFleetTasks(rig: Rig, proxy: ProxyInstance): Readonly<Record<string, () => Promise<unknown>>> {
  const admin = ['--admin-dir', join(rig.directory, 'registry', 'admin'), '--registry', rig.registryAddress];
  return {
    '`xylem ls`': () => runXylem(rig, proxy, 'ls'),
    '`xylem doctor`': () =>
      runXylem(rig, proxy, 'doctor').catch((error: { code?: unknown; stdout?: string }) => {
        // The stored machines have no tunnels, which the command reports as a problem.
        if (error.code !== 1 || error.stdout === '') throw error;
        console.error(error.stdout?.slice(0, 2_000));
      }),
    '`xylem backup`': () => runXylem(rig, proxy, 'backup', '--unencrypted', ...admin, join(rig.directory, 'backup')),
    "the web UI's first list": () => openWebUi(rig, proxy.addresses.public),
  };
}

/** Makes the web UI's first requests, and resolves when the list of machines has arrived. */
async function openWebUi({ accessToken }: Rig, address: string): Promise<void> {
  const headers = { authorization: `Bearer ${accessToken}` };
  const signal = AbortSignal.timeout(TIMEOUT_MS);
  for (const path of ['/', '/api/session']) {
    const response = await fetch(`http://${address}${path}`, { headers, signal });
    const text = await response.text();
    if (!response.ok) throw new Error(`GET ${path}: ${response.status} ${text}`);
  }
  const url = `ws://${address}/live${AccessService.listMachines.path}`;
  const socket = new WebSocket(url, { headers, origin: `http://${address}` });
  socket.once('close', (code) => socket.emit('error', new Error(`the live list was closed with code ${code}`)));
  socket.on('error', () => undefined);
  const [data] = (await once(socket, 'message', { signal }).finally(() => socket.terminate())) as [Buffer];
  const { machines, leftOut } = AccessService.listMachines.responseDeserialize(data);
  console.error(`the web UI received ${machines.length} machines in ${data.length} bytes; ${leftOut} were left out`);
  if (machines.length === 0) throw new Error('the list of machines is empty');
}

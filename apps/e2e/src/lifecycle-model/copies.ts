/** Events in which a copy of the server runs beside the original. Each ends its copy before the next step. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { setConfigKeys } from '@xylem/e2e-kit/machine';
import { freeAddress } from '@xylem/testkit';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';
import { Computer } from './computer.ts';
import { awaitFollowers, checkProperty } from './property.ts';
import type { World } from './world.ts';

/** Long enough for an agent to probe the other addresses that it knows. */
const OUTAGE_MS = 10_000;

const when = (world: World): boolean => !world.isDowngraded(world.server);

export const COPY_EVENTS = {
  'use-copy': { weight: 1, when, run: useCopy },
  'rehearse-move': { weight: 1, when, run: (world: World) => rehearseMove(world, startRestored) },
  drill: { weight: 1, when, run: (world: World) => rehearseMove(world, startDrill) },
};

/** Logs in to a copy and stops the copy. A command for that login must not change the original. */
async function useCopy(world: World): Promise<void> {
  const password = ['--password-file', join(world.options.directory, 'password')];
  const [user, address] = [`user${world.nextSerial()}`, await freeAddress()];
  await world.admin(['users', 'add', user, ...password]);
  const copy = await startRestored(world, address);
  const pin = /--pin (\S+)/.exec(copy.service?.output ?? '')?.[1] ?? assert.fail(copy.logTail);
  const laptop = world.create(Computer, 'laptop');
  const login = ['login', '--root', address, '--pin', pin, '--user', 'alice', ...password];
  await eventually(() => laptop.run(login), /^0 /, { ...LONG_WAIT, intervalMs: 3_000 });
  await laptop.run(['ls']);
  await copy.stop();
  await laptop.run(['users', 'rm', user, '--yes']);
  assert.ok((await world.admin(['users', 'ls'])).includes(user), 'a login to the copy removed a user of the original');
}

/** Starts a copy at an announced address. The machines must return to the original after an outage. */
async function rehearseMove(world: World, start: typeof startRestored): Promise<void> {
  const address = await freeAddress();
  await world.admin(['addresses', 'add', address]);
  await awaitFollowers(world, world.host);
  const copy = await start(world, address);
  await world.server.stop('SIGTERM');
  await delay(OUTAGE_MS);
  await world.restartServer();
  await checkProperty(world);
  await copy.stop();
  await world.admin(['addresses', 'rm', address, '--force']);
}

async function startRestored(world: World, address: string): Promise<Computer> {
  const copy = world.create(Computer, 'copy');
  assert.match(await copy.run(['restore', '--dir', copy.dir, ...(await takeBackup(world, copy))]), /^0 /);
  // All computers share one network, so the copy needs ports of its own.
  const free = async (): Promise<{ listen: string }> => ({ listen: await freeAddress() });
  const { listen } = await free();
  setConfigKeys(join(copy.dir, 'registry.yaml'), { listen, enrol: await free(), ops: await free() });
  const proxy = { listen: address, registries: [listen], peer: await free(), ops: await free() };
  setConfigKeys(join(copy.dir, 'root-proxy.yaml'), { ...proxy, extraListen: [], access: await free() });
  copy.start(['server', '--dir', copy.dir], ['--address', address]);
  await eventually(() => copy.service?.output ?? '', /more machines/, LONG_WAIT);
  return copy;
}

async function startDrill(world: World, address: string): Promise<Computer> {
  const copy = world.create(Computer, 'drill');
  copy.start(['restore', '--drill', '--address', address, ...(await takeBackup(world, copy))]);
  await eventually(() => copy.service?.output ?? '', /the drill is running/, LONG_WAIT);
  return copy;
}

/** Returns the arguments with which `xylem restore` reads the backup. */
async function takeBackup(world: World, { home }: Computer): Promise<readonly string[]> {
  const args = [...world.passphrase, join(home, 'backup')];
  await world.admin(['backup', ...args]);
  return args;
}

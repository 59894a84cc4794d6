/** Checks "No stuck state" of docs/internals/guarantees.md. */
import assert from 'node:assert/strict';
import { setTimeout as delay } from 'node:timers/promises';
import { eventually } from '@xylem/testkit/eventually';
import { checkEntry } from './entry.ts';
import { checkWithdrawn } from './guests.ts';
import { CERTIFICATE_TTL_MS } from './world.ts';
import type { Machine, World } from './world.ts';

/** How long a machine has to return by itself before the administrator runs `doctor`. */
const UNAIDED_MS = 8_000;
const POLL_MS = 2_000;

/** Rejects unless the user gets into every machine, and nothing that was removed, replaced or withdrawn is back. */
export async function checkProperty(world: World, mayHelp = true): Promise<void> {
  await world.logIn();
  const expected = world.machines.filter(mustReturn);
  const waiting = new Map(expected.map((each) => [each, '']));
  const used = new Set<string>();
  for (let since = performance.now(); ; await delay(POLL_MS)) {
    const waitedMs = performance.now() - since;
    await Promise.all(
      [...waiting.keys()].map(async (machine) => {
        const problem = await world.dial(machine);
        if (problem === undefined) waiting.delete(machine);
        else waiting.set(machine, problem);
      }),
    );
    if (waiting.size === 0) break;
    if (waitedMs > world.options.patienceMs) {
      const stuck = [...waiting].map(([{ name, device }, problem]) => `${name} is stuck: ${problem}${device.logTail}`);
      throw new Error(`${stuck.join('\n')}\ndoctor exits with ${await runDoctor(world)}`);
    }
    if (mayHelp && waitedMs > UNAIDED_MS && (await followDoctor(world, [...waiting.keys()], used)))
      since = performance.now();
  }
  await Promise.all(expected.map((machine) => checkEntry(world, machine)));
  await checkRemoved(world);
  for (const { site } of expected.slice(0, 1))
    for (const name of world.withdrawn) await checkWithdrawn(world.guestLaptop, world.login, name, site);
}

async function checkRemoved(world: World): Promise<void> {
  let report: string | undefined;
  for (const machine of world.machines.filter(({ isRemoved }) => isRemoved)) {
    const { name, site, device } = machine;
    assert.ok(await world.dial(machine), `${name} was removed or replaced, but is reachable`);
    report ??= await runDoctor(world);
    // Where new hardware has the name, only a request that the old hardware has logged is the old hardware's.
    const hasSuccessor = world.machines.some((each) => each.site === site && !each.isRemoved);
    const isOwn = (args: readonly string[]): boolean => device.service?.output.includes(args.join(' ')) === true;
    const offered = findRemedies(report, machine).filter((args) => !hasSuccessor || isOwn(args));
    assert.deepEqual(offered, [], `doctor offers to bring ${name} back`);
  }
}

/** Waits until `xylem addresses ls` says that the machines which can learn a host have done so. */
export async function awaitFollowers(world: World, host: string): Promise<void> {
  await checkProperty(world);
  for (const machine of world.machines) {
    const { site, device, clone } = machine;
    if (!mustReturn(machine) || device.disk !== 'writable' || clone) continue;
    const hasFollowed = (text: string): boolean => !text.includes(`${site}/${site}:`);
    const wait = { timeoutMs: world.options.patienceMs, intervalMs: POLL_MS };
    await eventually(() => world.admin(['addresses', 'ls']), hasFollowed, wait);
    device.savedHost = host;
  }
}

function mustReturn({ device, isRemoved }: Machine): boolean {
  return !isRemoved && device.isOn && device.clockErrorHours === 0;
}

function runDoctor(world: World): Promise<string> {
  return world.admin(['doctor'], /^[01] /);
}

/** Returns the arguments of the commands that `doctor` prints to bring a machine back. */
function findRemedies(report: string, { site }: Machine): string[][] {
  const pattern = new RegExp(`\\b${site}\\b.*run: xylem ((?:server|machines approve) [^;\\n]*)`, 'g');
  return [...report.matchAll(pattern)].map(([, command = '']) => command.split(' '));
}

/** Runs the commands that `doctor` prints, and returns whether there were any. A machine gets each kind only once. */
async function followDoctor(world: World, waiting: readonly Machine[], used: Set<string>): Promise<boolean> {
  const report = await runDoctor(world);
  const before = used.size;
  for (const machine of waiting)
    for (const [command = '', ...args] of findRemedies(report, machine)) {
      if (used.has(`${machine.name} ${command}`)) continue;
      used.add(`${machine.name} ${command}`);
      console.log(`  for ${machine.name}, doctor prints: xylem ${command} ${args.join(' ')}`);
      await (command === 'server' ? world.restartServer(...args) : world.admin([command, ...args]));
      if (command === 'server') return true;
    }
  return used.size > before;
}

/** Checks again once every certificate has expired and every tunnel has closed, because a tunnel outlives its key. */
export async function checkLastingly(world: World): Promise<void> {
  await checkProperty(world);
  await delay(CERTIFICATE_TTL_MS);
  await world.restartServer();
  await checkProperty(world);
}

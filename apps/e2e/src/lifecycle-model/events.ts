/** What happens in a deployment's life. Conditions read only the model's state, so a seed always gives the same steps. */
import assert from 'node:assert/strict';
import { setTimeout as delay } from 'node:timers/promises';
import { COPY_EVENTS } from './copies.ts';
import { Device } from './device.ts';
import { trustByHand } from './entry.ts';
import { awaitFollowers, checkLastingly, checkProperty } from './property.ts';
import { STORE_EVENTS, restore, takeBackup } from './store.ts';
import { CERTIFICATE_TTL_MS, CLOCK_NOTICED_MS } from './world.ts';
import type { LifeEvent, Machine, World } from './world.ts';

const MAX_MACHINES = 5;
const YEAR_HOURS = 365 * 24;
/** A wrong time zone, a wrong year, and dates outside of the root certificate's validity. */
const CLOCK_ERRORS = [-2, 2, YEAR_HOURS, -20 * YEAR_HOURS, 11 * YEAR_HOURS];
/** Longer than `authority.absenceMs`. */
const LONG_ABSENCE_HOURS = 40 * 24;
/** Long enough to notice a silent tunnel, and then to remove an ephemeral machine. */
const OUTAGE_MS = 120_000;

const countMembers = ({ machines }: World): number => machines.filter(({ isRemoved }) => !isRemoved).length;
const isCurrent = (world: World): boolean => !world.isDowngraded(world.server);
const hasRoom = (world: World): boolean => isCurrent(world) && countMembers(world) < MAX_MACHINES;
const isCommand = true;

export const SERVER_EVENTS: Readonly<Record<string, LifeEvent<World>>> = {
  check: { weight: 12, run: (world) => checkProperty(world) },
  'check-unaided': { weight: 0, run: (world) => checkProperty(world, false) },
  'check-lastingly': { weight: 2, run: checkLastingly },
  wait: { weight: 5, run: () => delay(CERTIFICATE_TTL_MS * 1.2) },
  join: { weight: 2, isCommand, when: hasRoom, run: (world) => world.join() },
  'join-unattended': { weight: 1, isCommand, when: hasRoom, run: (world) => world.join(['--unattended-return']) },
  // These two are only scripted, because an ephemeral machine that other events switch off is rightly removed.
  'join-ephemeral': {
    weight: 0,
    isCommand,
    run: (world) => world.join(['--uses', '1', '--shared', '--ephemeral', '20s']),
  },
  'unreachable-server': { weight: 0, run: cutServerOff },
  'new-port': { weight: 4, isCommand, when: isCurrent, run: changePort },
  'close-port': {
    weight: 5,
    isCommand,
    when: (world) => isCurrent(world) && world.earlierPorts.length > 0,
    run: closePort,
  },
  'new-name': { weight: 2, isCommand, when: isCurrent, run: changeName },
  'new-server': { weight: 2, isCommand, when: isCurrent, run: moveToNewServer },
  ...STORE_EVENTS,
  'rotate-ca': { weight: 5, isCommand, run: (world) => stepCa(world, 'rotate', /^0 /) },
  'roll-back-ca': { weight: 1, isCommand, run: (world) => stepCa(world, 'rollback', /^0 |no .*rotation/) },
  // This is only scripted, because it rightly strands a machine that is switched off.
  'distrust-ca': { weight: 0, run: distrustCa },
  ...COPY_EVENTS,
  'downgrade-server': { weight: 2, isCommand, when: isCurrent, run: downgradeServer },
  'upgrade-server': { weight: 15, isCommand, when: (world) => !isCurrent(world), run: upgradeServer },
  'kill-server': { weight: 2, run: (world) => world.server.service?.signal('SIGKILL') },
  'wrong-server-clock': {
    weight: 1,
    values: CLOCK_ERRORS,
    when: isCurrent,
    run: (world, _, hours) => upsetServerClock(world, hours),
  },
  'weeks-pass': { weight: 1, run: (world) => world.passTime(LONG_ABSENCE_HOURS) },
  // A random life is shorter than two years, because a machine that is away for longer is an exception.
  'days-pass': {
    weight: 1,
    values: [100, 370],
    when: ({ elapsedHours }) => elapsedHours < YEAR_HOURS / 2,
    run: (world, _, days) => world.passTime(days * 24),
  },
};

const isWritable = ({ device }: Machine): boolean => device.disk === 'writable';
const canJoin = (machine: Machine): boolean => isWritable(machine) && machine.device.clockErrorHours === 0;
const isManaged = ({ isRemoved }: Machine, world: World): boolean => !isRemoved && isCurrent(world);
const hasClone = ({ clone }: Machine): boolean => clone !== undefined;
const runsTested = ({ device }: Machine, world: World): boolean => !world.isDowngraded(device);
const isNameFree = ({ site }: Machine, world: World): boolean =>
  hasRoom(world) && world.machines.every((each) => each.site !== site || each.isRemoved);

export const MACHINE_EVENTS: Readonly<Record<string, LifeEvent<Machine>>> = {
  off: { weight: 4, when: ({ device }) => device.isOn, run: ({ device }) => device.stop() },
  on: { weight: 6, when: ({ device }) => !device.isOn, run: ({ device }) => device.boot() },
  kill: { weight: 3, when: ({ device }) => device.isOn, run: ({ device }) => device.service?.signal('SIGKILL') },
  snapshot: { weight: 3, run: ({ device }) => device.takeSnapshot() },
  'roll-back-disk': { weight: 5, when: runsTested, run: rollBackDisk },
  clone: { weight: 2, when: (machine, world) => runsTested(machine, world) && !hasClone(machine), run: cloneDisk },
  'discard-clone': { weight: 4, when: hasClone, run: (machine) => keepOnly(machine, machine.device) },
  'discard-original': { weight: 4, when: hasClone, run: (machine) => keepOnly(machine, machine.clone) },
  'fill-disk': { weight: 2, when: isWritable, run: ({ device }) => device.fillDisk() },
  'read-only': { weight: 2, when: isWritable, run: ({ device }) => device.whileOff(() => device.mountReadOnly()) },
  'repair-disk': { weight: 4, when: (machine) => !isWritable(machine), run: ({ device }) => device.repairDisk() },
  'wrong-clock': { weight: 3, values: CLOCK_ERRORS, run: setClockError },
  'correct-clock': { weight: 8, when: ({ device }) => device.clockErrorHours !== 0, run: setClockError },
  downgrade: {
    weight: 2,
    when: (machine, world) => runsTested(machine, world) && isCurrent(world),
    run: (machine, world) => installRelease(machine, world, 'earlier'),
  },
  upgrade: {
    weight: 4,
    when: (machine, world) => !runsTested(machine, world),
    run: (machine, world) => installRelease(machine, world, 'tested'),
  },
  'allow-unattended': {
    weight: 1,
    isCommand,
    when: isManaged,
    run: ({ site }, world) => world.admin(['machines', 'set', `${site}/${site}`, '--unattended-return']),
  },
  remove: {
    weight: 1,
    isCommand,
    when: ({ isRemoved }, world) => !isRemoved && countMembers(world) > 2,
    run: removeMachine,
  },
  replace: { weight: 2, isCommand, when: isManaged, run: replaceHardware },
  rename: {
    weight: 2,
    isCommand,
    when: (machine, world) => isManaged(machine, world) && runsTested(machine, world) && canJoin(machine),
    run: renameMachine,
  },
  'reuse-name': { weight: 3, isCommand, when: isNameFree, run: reuseName },
  'trust-by-hand': { weight: 0, run: trustByHand },
};

async function cutServerOff(world: World): Promise<void> {
  world.disconnectServer();
  await delay(OUTAGE_MS);
}

function changePort(world: World): Promise<void> {
  world.earlierPorts.push(world.port);
  world.portChanges += 1;
  return world.restartServer('--port', `${world.port}`);
}

function closePort(world: World): Promise<void> {
  return world.restartServer('--close-port', `${world.earlierPorts.shift()}`, '--force');
}

async function changeName(world: World): Promise<void> {
  world.host = `192.0.2.${world.nextSerial()}`;
  await world.restartServer('--address', world.host);
  world.killAtChange = undefined;
  await awaitFollowers(world, world.host);
  await world.restartServer();
}

/** Follows docs/operate/move.md. */
async function moveToNewServer(world: World): Promise<void> {
  const { killAtChange } = world;
  const host = `192.0.2.${world.nextSerial()}`;
  await world.admin(['addresses', 'add', host]);
  world.killAtChange = undefined;
  await awaitFollowers(world, host);
  world.killAtChange = killAtChange;
  await takeBackup(world);
  world.host = host;
  await restore(world);
}

async function stepCa(world: World, verb: string, expected: RegExp): Promise<void> {
  // A command that was killed may have taken its step too.
  const steps = world.killAtChange === undefined ? 1 : 2;
  world.caStepsSinceBackup += steps;
  world.hasSnapshot = false;
  await world.admin(['ca', verb, '--force'], expected);
}

/** Follows docs/operate/ca-rotation.md after a theft, and checks what the commands say about each SSH server. */
async function distrustCa(world: World): Promise<void> {
  const [, root = ''] = /^(\w{16}) +previous/m.exec(await world.admin(['ca', 'status'])) ?? [];
  const output = await world.admin(['ca', 'distrust', root, '--force']);
  for (const machine of world.machines.filter(({ isRemoved }) => !isRemoved)) {
    const { site, device } = machine;
    const run = (...args: readonly string[]): Promise<string> => device.run(args, '', world.asRootOf(machine));
    assert.ok(output.includes(`  shell.${site}\n`), `ca distrust does not name shell.${site}: ${output}`);
    assert.match(await world.admin(['doctor'], /^[01] /), new RegExp(`SSH keys were replaced.*shell\\.${site}`));
    assert.match(await run('doctor', '--dir', device.dir), /^1 .*lacks the current CA key/s);
    assert.match(await run('ssh-authority', '--install'), /^0 /);
    assert.match(await run('doctor', '--dir', device.dir), /trusts the current CA key/);
  }
  await world.restartServer();
}

async function downgradeServer(world: World): Promise<void> {
  world.server.program = world.options.earlier;
  world.hasSnapshot = false;
  await world.restartServer();
}

async function upgradeServer(world: World): Promise<void> {
  world.server.program = world.options.tested;
  await world.restartServer();
}

async function upsetServerClock({ server, elapsedHours }: World, hours: number): Promise<void> {
  server.setClock(elapsedHours + hours);
  await delay(CERTIFICATE_TTL_MS);
  server.setClock(elapsedHours);
  await delay(CLOCK_NOTICED_MS);
}

function setClockError({ device }: Machine, world: World, hours: number): void {
  device.clockErrorHours = hours;
  device.setClock(world.elapsedHours + hours);
}

function rollBackDisk(machine: Machine): Promise<void> {
  return machine.device.whileOff(() => machine.device.rollBack());
}

function cloneDisk(machine: Machine, world: World): Promise<void> {
  machine.clone = world.create(Device, machine.name);
  return machine.device.cloneTo(machine.clone);
}

async function keepOnly(machine: Machine, kept = machine.device): Promise<void> {
  await (kept === machine.device ? machine.clone : machine.device)?.stop();
  machine.device = kept;
  machine.clone = undefined;
}

function installRelease(machine: Machine, { options }: World, release: 'tested' | 'earlier'): Promise<void> {
  return machine.device.whileOff(() => (machine.device.program = options[release]));
}

async function removeMachine(machine: Machine, world: World): Promise<void> {
  await world.admin(['machines', 'rm', `${machine.site}/${machine.site}`, '--yes', '--force']);
  machine.isRemoved = true;
}

/** Follows docs/operate/replace.md. The old hardware keeps running, and later steps may start it with any earlier key. */
async function replaceHardware(old: Machine, world: World): Promise<void> {
  const machine = { ...world.createMachine(), site: old.site };
  old.device.copySetupTo(machine.device, (text) => text.replaceAll(old.nodeHost, machine.nodeHost));
  await world.joinKeepingSetup(machine, ['machines', 'replace', `${old.site}/${old.site}`]);
  old.isRemoved = true;
}

/** Other hardware joins as a new site with the name of a removed one. */
async function reuseName({ site }: Machine, world: World): Promise<void> {
  // Otherwise the hardware would count as the removed machine, whose name it has. After a rename, the site is gone.
  await world.admin(['machines', 'rm', site, '--yes'], /^0 |no such site/);
  const predecessors = world.machines.filter((each) => each.site === site).map(({ nodeHost }) => nodeHost);
  return world.join([], { ...world.createMachine(), site, predecessors });
}

/** Follows docs/operate/replace.md on the same hardware. A copy of the disk keeps the old name, and is off at first. */
async function renameMachine(old: Machine, world: World): Promise<void> {
  const { name, site, device: copy } = world.createMachine();
  const machine = { name, site, nodeHost: old.nodeHost, device: old.device };
  await old.device.cloneTo(copy);
  await copy.stop();
  old.device = copy;
  await world.joinKeepingSetup(machine, ['machines', 'rename', `${old.site}/${old.site}`, `${site}/${site}`]);
  await removeMachine(old, world);
}

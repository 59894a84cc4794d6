/** Events that take the store back to an earlier state, and the withdrawals that must outlast them. */
import { execFileSync } from 'node:child_process';
import { copyFileSync, globSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { eventually } from '@xylem/testkit/eventually';
import { Computer } from './computer.ts';
import { grantRule, logInGuest } from './guests.ts';
import type { LifeEvent, World } from './world.ts';

const isCurrent = (world: World): boolean => !world.isDowngraded(world.server);
/** A backup from before a CA rotation is an exception. */
const canRestore = (world: World): boolean => isCurrent(world) && world.caStepsSinceBackup < 2;
const backupFile = (world: World): string => join(world.options.directory, 'backup');
const isCommand = true;

export const STORE_EVENTS: Readonly<Record<string, LifeEvent<World>>> = {
  backup: { weight: 2, isCommand, run: takeBackup },
  'daily-backup': { weight: 2, when: isCurrent, run: awaitDailyBackup },
  restore: { weight: 3, isCommand, when: canRestore, run: restore },
  'lose-store': { weight: 2, isCommand, when: canRestore, run: loseStore },
  'snapshot-store': { weight: 4, when: (world) => isCurrent(world) && !world.hasSnapshot, run: takeSnapshot },
  'roll-back-store': { weight: 5, isCommand, when: ({ hasSnapshot }) => hasSnapshot, run: rollBack },
  'revoke-rule': withdrawal('bob', ['policy', 'revoke', 'bob', 'bob']),
  'grant-rule': grant('bob', grantRule('bob')),
  'disable-user': withdrawal('carol', ['users', 'disable', 'carol']),
  'enable-user': grant('carol', ['users', 'enable', 'carol']),
};

function withdrawal(name: string, command: readonly string[]): LifeEvent<World> {
  return {
    weight: 4,
    when: (world) => isCurrent(world) && !world.withdrawn.has(name),
    async run(world) {
      // This fails if a restore has undone `enable-user`, because a restore takes no such grant from the log.
      await logInGuest(world.guestLaptop, world.login, name);
      await world.admin(command);
      world.withdrawn.add(name);
    },
  };
}

function grant(name: string, command: readonly string[]): LifeEvent<World> {
  return {
    weight: 1,
    when: (world) => isCurrent(world) && world.withdrawn.has(name),
    run: (world) => world.admin(command).then(() => world.withdrawn.delete(name)),
  };
}

export async function takeBackup(world: World): Promise<void> {
  await world.admin(['backup', '--force', ...world.passphrase, backupFile(world)]);
  world.restoreFlags = [...world.passphrase];
  world.caStepsSinceBackup = 0;
}

/** Lets a day pass, and keeps a copy of the backup that the server takes by itself. */
async function awaitDailyBackup(world: World): Promise<void> {
  const list = (): string[] => globSync(join(world.server.dir, 'backups/*.backup'));
  const earlier = list();
  await world.passTime(24);
  // A running server compares its schedule with the clock only once a minute.
  await world.restartServer();
  const find = (): string | undefined => list().find((file) => !earlier.includes(file));
  copyFileSync(await eventually('the daily backup', find), backupFile(world));
  world.restoreFlags = [];
  world.caStepsSinceBackup = 0;
}

/** Loses the server, and restores the last backup on another computer. */
export async function restore(world: World): Promise<void> {
  await world.server.stop();
  world.restoreFlags.push('--audit-log', join(world.server.dir, 'registry.audit'));
  world.server = world.create(Computer, 'server');
  await loseStore(world);
}

async function loseStore(world: World): Promise<void> {
  await deleteStore(world);
  world.hasSnapshot = false;
  // A CA rotation after the backup is undecided.
  const flags = [...world.restoreFlags, ...(world.caStepsSinceBackup > 0 ? ['--allow-partial'] : [])];
  const report = await world.onServer(['restore', '--force', '--dir', world.server.dir, ...flags, backupFile(world)]);
  noteRevokedSuccessors(world, report);
  await world.restartServer('--address', world.address);
}

/**
 * A log grants nothing, so a name that the older store has revoked stays revoked. A machine that has taken such a name
 * counts as removed, provided that the report tells the operator to let it join again.
 */
function noteRevokedSuccessors({ machines }: World, report: string): void {
  for (const machine of machines) {
    const { site } = machine;
    const isSuccessor = machines.some((each) => each !== machine && each.site === site);
    if (isSuccessor && report.includes(`leaf/${site}/agent/${site} is revoked in the backup, and joined again`))
      machine.isRemoved = true;
  }
}

/** Copies the store as a snapshot of the disk would, while the server runs. */
function takeSnapshot(world: World): void {
  const { service, dir, home } = world.server;
  service?.signal('SIGSTOP');
  execFileSync('tar', ['-cf', join(home, 'snapshot'), ...globSync('store.db{,-wal}', { cwd: dir })], { cwd: dir });
  service?.signal('SIGCONT');
  world.hasSnapshot = true;
}

/** Puts the snapshot back and starts the server. The server must accept the rollback by itself. */
async function rollBack(world: World): Promise<void> {
  await deleteStore(world);
  execFileSync('tar', ['-xf', join(world.server.home, 'snapshot')], { cwd: world.server.dir });
  const readLog = (): string => readFileSync(join(world.server.home, 'log'), 'utf8');
  const { length } = readLog();
  await world.restartServer();
  noteRevokedSuccessors(world, readLog().slice(length));
}

async function deleteStore({ server }: World): Promise<void> {
  await server.stop();
  for (const file of globSync(join(server.dir, 'store.db{,-wal,-shm}'))) rmSync(file);
}

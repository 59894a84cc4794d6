/**
 * Lets days pass for an agent's certificate. The clocks of the model's deployment cannot jump, so this uses a registry
 * of its own with a shifted clock.
 */
import { cpSync, mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { setTimeout as sleep } from 'node:timers/promises';
import { xylemCommand } from '@xylem/harness';
import { AdminService, admin } from '@xylem/wire/admin';
import { fakeClockWrapper } from '@xylem/testkit';
import type { Checks } from '../oracle/steps.ts';
import { ALLOWED, refused } from './channel.ts';
import type { Observation } from './channel.ts';
import type { ModelDeployment } from './deployment.ts';
import { Registry } from './registry.ts';

const DAYS = 3;
const DAYS_LATER = fakeClockWrapper(`+${DAYS}d`);
/** Time for a registry to drop expired leases and records. If it needs longer, the check is only less sensitive. */
const PRUNING_MS = 2_000;
const BRIEF = { authority: { absenceMs: 0 } };
/** An unattended return is delayed by a quarter of the newest certificate's lifetime. */
const SHORT_LIVED = { authority: { certificateTtlMs: 20_000 } };
const COMMANDS = {
  remove: ['rm', 'oslo/a1', '--yes'],
  mark: ['set', 'oslo/a1', '--unattended-return'],
  unmark: ['set', 'oslo/a1', '--no-unattended-return'],
};
const RENEW_PROGRAM = join(import.meta.dirname, '..', '..', 'processes', 'renew-identity.ts');

export async function renewLate(
  { directory: parent, programs }: ModelDeployment,
  isRevoked: boolean,
): Promise<Observation> {
  const directory = mkdtempSync(join(parent, 'later-'));
  const registry = await Registry.create({ directory, environment: programs.environment });
  try {
    await registry.start(BRIEF);
    await registry.enrol({ role: 'agent', leaf: 'oslo', name: 'a1' }, join(directory, 'agent'));
    if (isRevoked) {
      await registry.call(AdminService.revoke, admin.RevokeRequest.fromPartial({ identity: 'leaf/oslo/agent/a1' }));
      await registry.stop();
      ageLeases(join(directory, 'registry', 'store.db'));
      await registry.start(BRIEF, DAYS_LATER);
      await sleep(PRUNING_MS);
    }
    await registry.start({}, DAYS_LATER);
    return await renew(programs, registry, directory);
  } finally {
    await registry.stop();
  }
}

export async function returnLate(
  { directory: parent, programs }: ModelDeployment,
  { decisions, isRolledBack = false }: Checks['lateReturn'],
): Promise<Observation> {
  const directory = mkdtempSync(join(parent, 'later-'));
  const registry = await Registry.create({ directory, environment: programs.environment });
  try {
    await registry.start(BRIEF);
    await registry.enrol({ role: 'agent', leaf: 'oslo', name: 'a1' }, join(directory, 'agent'));
    await registry.start(isRolledBack ? SHORT_LIVED : BRIEF, DAYS_LATER);
    if (isRolledBack) {
      cpSync(join(directory, 'agent'), join(directory, 'overlay', 'agent'), {
        recursive: true,
        verbatimSymlinks: true,
      });
      await renew(programs, registry, join(directory, 'overlay'));
    }
    await renew(programs, registry, directory);
    // The administrator's certificate is not valid yet at the real time, so the decisions are made at the later one.
    const [wrapper = '', ...flags] = DAYS_LATER;
    const administer = async (...args: readonly string[]): Promise<string> => {
      const { transcript } = programs.start(wrapper, [
        ...flags,
        ...xylemCommand(),
        'machines',
        ...args,
        '--json',
        ...registry.adminFlags,
      ]);
      return (await transcript.find(/"id": "(\w+)"|\n}/))?.[1] ?? '';
    };
    const id = await administer('ls', '--pending');
    if (id === '') throw new Error('the returning agent is not listed for approval');
    for (const decision of decisions)
      await administer(...(decision === 'approve' || decision === 'deny' ? [decision, id] : COMMANDS[decision]));
    if (isRolledBack) {
      await renew(programs, registry, directory);
      await sleep(SHORT_LIVED.authority.certificateTtlMs / 4);
    }
    return await renew(programs, registry, directory);
  } finally {
    await registry.stop();
  }
}

async function renew(
  programs: ModelDeployment['programs'],
  registry: Registry,
  directory: string,
): Promise<Observation> {
  const [wrapper = '', ...flags] = DAYS_LATER;
  const command = [process.execPath, RENEW_PROGRAM, join(directory, 'agent'), registry.addresses.enrol];
  const { transcript } = programs.start(wrapper, [...flags, ...command]);
  const [, outcome, cause = ''] = (await transcript.find(/^(renewed|refused)(.*)\n/)) ?? [];
  if (outcome === undefined) throw new Error(`the renewal ended with ${transcript.ending}`);
  return outcome === 'renewed' ? ALLOWED : refused(cause);
}

/** The embedded store starts each lease again when it is opened, so a later clock alone expires none. */
function ageLeases(file: string): void {
  const database = new DatabaseSync(file);
  try {
    database.prepare('UPDATE leases SET ttl_seconds = max(1, ttl_seconds - ?)').run(DAYS * 86_400);
  } finally {
    database.close();
  }
}

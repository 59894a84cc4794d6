/** A step is written `EVENT [MACHINE] [VALUE]`. The value of a command is the change of its directory that kills it. */
import assert from 'node:assert/strict';
import { Random } from '../access-model/steps/random.ts';
import { MACHINE_EVENTS, SERVER_EVENTS } from './events.ts';
import type { LifeEvent, World } from './world.ts';

export const OPENINGS: Readonly<Record<string, string>> = {
  'new-port': 'join, check, new-port, check-unaided',
  outage: 'join, join-ephemeral, check, wait, unreachable-server, check-unaided',
  'rolled-back-disk': 'join, check, wait, roll-back-disk m1, check',
  'unattended-return':
    'join, join-unattended, allow-unattended m1, check, wait, roll-back-disk m1, roll-back-disk m2, check-unaided',
  'closed-ports': 'join, new-port, new-name, snapshot m1, new-port, close-port, close-port, roll-back-disk m1, check',
  'port-after-backup': 'backup, new-port, close-port, join, check, off m1, new-port, restore, on m1, check',
  'running-copy': 'use-copy',
  'rehearsed-move': 'join, rehearse-move, drill',
  'announced-port': 'join, check, off m1, new-server, new-port, restore, close-port, on m1, check',
  'server-clock':
    'join, join, check, off m2, wrong-server-clock 8760, on m2, check-unaided, wrong-server-clock 96360, check-unaided',
  'return-after-downgrade':
    'join, check, wait, roll-back-disk m1, check, downgrade-server, wait, upgrade-server, roll-back-disk m1, check',
  downgrades:
    'join, join, check, downgrade m1, check-unaided, downgrade-server, wait, check-unaided, upgrade-server, ' +
    'upgrade m1, check-unaided',
  clones:
    'join, join, clone m1, clone m2, wait, rotate-ca, roll-back-ca, check, discard-original m1, discard-clone m2, ' +
    'check-lastingly',
  'replaced-hardware':
    'join-unattended, check, backup, wait, replace m1 2, check-unaided, off m2, roll-back-disk m1, wait, check, ' +
    'restore, roll-back-disk m1, wait, check, roll-back-disk m2, on m2, check-lastingly',
  'renamed-machine':
    'join, check, backup, new-port, rename m1 5, on m1, check-unaided, restore, roll-back-disk m1, check-lastingly',
  'restored-policy': 'join, backup, revoke-rule, disable-user, restore, check-unaided',
  'rolled-back-store':
    'join, join, snapshot-store, revoke-rule, disable-user, remove m2, roll-back-store, check-unaided, ' +
    'roll-back-store 3, check-unaided',
  'revoked-name': 'join, join, remove m2, snapshot-store, reuse-name m2, check, roll-back-store, check-unaided',
  'lost-store':
    'join, daily-backup, snapshot-store, revoke-rule, disable-user, roll-back-store, lose-store, check-unaided',
  rotation: 'join, rotate-ca, rotate-ca, rotate-ca, check',
  theft: 'join, rotate-ca, rotate-ca, rotate-ca, check, rotate-ca, rotate-ca, check, distrust-ca, check',
  'reused-name': 'join, check, trust-by-hand m1, backup, rename m1, reuse-name m1, check, restore, check',
  'root-expires': 'days-pass 3500, join, rotate-ca, rotate-ca, rotate-ca, check-lastingly, days-pass 700, check',
  short:
    'join, join, join, rotate-ca, rotate-ca, rotate-ca, check, off m2, new-port 2, fill-disk m2, on m2, rotate-ca, ' +
    'daily-backup, remove m3, revoke-rule, restore, snapshot-store, disable-user, wait, roll-back-store, ' +
    'roll-back-disk m1, roll-back-disk m3, check',
};

const KILL_CHANCE = 0.3;
const KILL_POINTS = [1, 2, 3, 5, 8, 13];
/** These end the faults during which a machine need not be reachable. */
const ENDING = ['upgrade-server', 'discard-clone', 'on', 'correct-clock'];

export async function takeStep(world: World, step: string): Promise<void> {
  const [, kind = '', name, text] = /^(\S+)(?: (m\d+))?(?: (-?\d+))?$/.exec(step) ?? [];
  const value = text === undefined ? undefined : Number(text);
  const apply = async <Subject>(event?: LifeEvent<Subject>, subject?: Subject): Promise<void> => {
    assert.ok(event && subject, `the step "${step}" names an unknown event or machine`);
    world.killAtChange = event.isCommand && value;
    await event.run(subject, world, value ?? 0);
  };
  const machine = world.machines.find((each) => each.name === name);
  await (name === undefined ? apply(SERVER_EVENTS[kind], world) : apply(MACHINE_EVENTS[kind], machine));
  world.keepNeededHosts();
}

/** Each step must be taken before the next is drawn. */
export function* drawSteps(world: World, seed: number, count: number): Generator<string> {
  const random = new Random(seed);
  const events = Object.entries({ ...SERVER_EVENTS, ...MACHINE_EVENTS });
  yield* ['join', 'join', 'join', 'check'];
  for (let index = 0; index < count; index += 1) {
    const possible = events.filter(([kind]) => listPossible(world, kind).length > 0);
    const [kind, event] = random.weighted(possible, ([, { weight }]) => weight);
    const step = random.pick(listPossible(world, kind));
    const values = event.isCommand && random.chance(KILL_CHANCE) ? KILL_POINTS : event.values;
    yield values === undefined ? step : `${step} ${random.pick(values)}`;
  }
  for (const kind of ENDING) yield* listPossible(world, kind);
  yield 'check-lastingly';
}

function listPossible(world: World, kind: string): string[] {
  const event = MACHINE_EVENTS[kind];
  if (event === undefined) return SERVER_EVENTS[kind]?.when?.(world, world) === false ? [] : [kind];
  return world.machines.filter((each) => event.when?.(each, world) !== false).map(({ name }) => `${kind} ${name}`);
}

/** `npm run chaos` injects faults into a highly available deployment. It exits with 1 on a failure. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { errorMessage } from '@xylem/base';
import { REPOSITORY, xylemCommand } from '@xylem/harness';
import { SERVER_RELEASES } from '@xylem/e2e-kit/supported-releases';
import { findRelease, requirePackages, shippedReleaseCommand } from '@xylem/testkit';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';
import * as z from 'zod';
import { Random } from '../access-model/steps/random.ts';
import { readModelFlags, runIsolated } from '../lifecycle-model/isolation.ts';
import { Deployment } from './deployment.ts';
import { checkAudit, checkRecordings, leaveEvidence } from './evidence.ts';
import { findAllowanceMs, listFaults } from './faults.ts';
import type { Fault } from './faults.ts';
import { listProcedures } from './procedures.ts';
import { Load, Transfer, checkDirectDials, checkRecovery, checkReports, dial } from './properties.ts';

const TRANSFERS = 4;
/** Longer than every timeout, so that a second one for the same failure shows. */
const FAULT_MS = 40_000;
const CHANCES = { registry: 0.6, proxy: 0.7, agent: 0.6, visitors: 0.2, operator: 0 } as const;

const count = z.coerce.number().int().min(1);
const releases = SERVER_RELEASES.map(({ name }) => name);
const schema = z.strictObject({
  seed: count.max(0xffff_ffff).default(1).describe('seed of the random sequence'),
  minutes: count.default(15).describe('start new rounds for this long'),
  script: z.string().optional().describe('run these rounds instead, as a failure prints them'),
  sticky: z.boolean().default(false).describe('balance by source address'),
  release: z.enum(releases).optional().describe('install this release, by its own manual, instead of the checkout'),
});
const flags = readModelFlags('chaos', 'Injects faults into a highly available deployment.', schema);

/** Machines vanish only in the last round, because no healthy path might remain for another. */
function* drawRounds(faults: readonly Fault[]): Iterable<readonly Fault[]> {
  const random = new Random(flags.seed);
  const draw = (isFinal: boolean): readonly Fault[] => {
    const tiers = Map.groupBy(
      faults.filter((fault) => (fault.isFinal ?? false) === isFinal),
      ({ tier }) => tier,
    );
    const round = [...tiers].flatMap(([tier, choices]) => (random.chance(CHANCES[tier]) ? random.pick(choices) : []));
    return round.length > 0 ? round : draw(isFinal);
  };
  for (const endAt = performance.now() + flags.minutes * 60_000; performance.now() < endAt;) yield draw(false);
  yield draw(true);
}

/** Runs every check, also after one has failed, and returns whether all have passed. */
async function runRound(deployment: Deployment, faults: readonly Fault[]): Promise<boolean> {
  let hasPassed = true;
  const check = async (name: string, result: Promise<unknown>): Promise<void> => {
    try {
      const summary = await result;
      if (typeof summary === 'string') console.log(`  ${summary}`);
    } catch (error) {
      console.log(`  FAILED ${name}: ${errorMessage(error)}`);
      hasPassed = false;
    }
  };
  const evidence = await leaveEvidence(deployment);
  const length = faults.some(({ endsConnections }) => endsConnections) ? 0 : TRANSFERS;
  const transfers = Array.from({ length }, () => new Transfer());
  await eventually('the transfers have started', () => transfers.every(({ hasStarted }) => hasStarted));
  const load = new Load();
  const change = async (changed: readonly Fault[], isActive: boolean): Promise<void> => {
    if (changed.length > 0) load.forgive(findAllowanceMs(changed));
    const set = async (fault: Fault): Promise<unknown> => fault.set(isActive, (ms) => load.forgive(ms));
    for (const fault of changed) await check(fault.name, set(fault));
  };
  await change(faults, true);
  if (faults.some(({ tier }) => tier !== 'operator')) await delay(FAULT_MS);
  await check('new clients', checkDirectDials(deployment, faults));
  await check('reports', checkReports(deployment, faults));
  await check('audit during the faults', checkAudit(deployment, evidence, faults));
  await change(
    faults.filter(({ isFinal }) => isFinal !== true),
    false,
  );
  await check('recovery', checkRecovery(deployment));
  await check('audit', checkAudit(deployment, evidence, []));
  await check('recordings', checkRecordings(deployment, evidence));
  await check('dials', load.finish());
  await check('open connections', Promise.all(transfers.map((transfer) => transfer.finish())));
  return hasPassed;
}

function readManual(page: string): string {
  const path = `docs/operate/${page}.md`;
  if (flags.release === undefined) return readFileSync(join(REPOSITORY, path), 'utf8');
  return execFileSync('git', ['show', `${findRelease(flags.release).ref}:${path}`], {
    cwd: REPOSITORY,
    encoding: 'utf8',
  });
}

async function run(): Promise<number> {
  const manual = ['high-availability', 'backup-and-restore'].map(readManual).join('');
  const deployment = new Deployment({ program, manual, balance: flags.sticky ? 'source' : 'roundrobin' });
  const faults = [...listFaults(deployment), ...listProcedures(deployment)];
  const find = (name: string): Fault =>
    faults.find((fault) => fault.name === name.trim()) ?? assert.fail(`unknown fault: ${name}`);
  const rounds = flags.script?.split(';').map((text) => text.split(',').map(find)) ?? drawRounds(faults);
  await deployment.install();
  await checkRecovery(deployment);
  await eventually('a dial succeeds', dial, { ...LONG_WAIT, retryErrors: true });
  if (flags.sticky) assert.match(await deployment.laptop.run(['status', '--json']), /^(?!.*"via": "p1").*"via": "p2"/s);
  const taken: string[] = [];
  for (const round of rounds) {
    taken.push(round.map(({ name }) => name).join(', '));
    console.log(`${new Date().toISOString().slice(11, 19)} round ${taken.length}: ${taken.at(-1)}`);
    if (await runRound(deployment, round)) continue;
    console.error(`to repeat these rounds, add: --script '${taken.join('; ')}'`);
    return 1;
  }
  console.log(`passed ${taken.length} rounds`);
  return 0;
}

await requirePackages('etcd-server', 'etcd-client', 'haproxy', 'nftables', 'openssh-server');
// The outer process builds the release, because the inner one has no network.
const program = flags.release === undefined ? xylemCommand() : await shippedReleaseCommand(findRelease(flags.release));
await runIsolated('chaos', run);

/** `npm run lifecycle` runs the lifecycle model. It exits with 1 on a failure, and with 2 on a usage error. */
import { errorMessage } from '@xylem/base';
import { xylemCommand } from '@xylem/harness';
import { SERVER_RELEASES } from '@xylem/e2e-kit/supported-releases';
import { findRelease, shippedReleaseCommand } from '@xylem/testkit';
import * as z from 'zod';
import { readModelFlags, runIsolated } from './isolation.ts';
import { OPENINGS, drawSteps, takeStep } from './steps.ts';
import { World } from './world.ts';

const count = z.coerce.number().int().min(1);
const releases = SERVER_RELEASES.map(({ name }) => name);
const schema = z.strictObject({
  seed: count.max(0xffff_ffff).default(1).describe('seed of the random sequence'),
  steps: count.max(2_000).default(80).describe('length of the random sequence'),
  opening: z.enum(Object.keys(OPENINGS)).optional().describe('run this scripted sequence instead'),
  script: z.string().optional().describe('run these steps instead, as a failure prints them'),
  release: z.enum(releases).optional().describe('test this release instead of the checkout'),
  patienceMs: count.default(120_000).describe('how long a machine may take to return'),
});

async function follow(world: World, steps: Iterable<string>): Promise<number> {
  const taken: string[] = [];
  try {
    await world.install();
    for (const step of steps) {
      console.log(`${new Date().toISOString().slice(11, 19)} step ${taken.push(step)}: ${step}`);
      await takeStep(world, step);
    }
    console.log(`passed ${taken.length} steps`);
    return 0;
  } catch (error) {
    console.error(`${errorMessage(error)}\nthe server's log ends with:\n${world.server.logTail}`);
    console.error(`to repeat these steps, pass: --script '${taken.join(', ')}'`);
    return 1;
  }
}

const summary = "Checks that every machine becomes reachable again, whatever happens in a deployment's life.";
const flags = readModelFlags('lifecycle', summary, schema);
const { opening = '', script = OPENINGS[opening], release, patienceMs } = flags;
// The outer process builds the releases, because the inner one has no network.
const earlier = await shippedReleaseCommand(SERVER_RELEASES[0]);
const tested = release === undefined ? xylemCommand() : await shippedReleaseCommand(findRelease(release));
await runIsolated('lifecycle', () => {
  const world = new World({ directory: process.cwd(), tested, earlier, release, patienceMs });
  return follow(world, script?.split(/\s*,\s*/) ?? drawSteps(world, flags.seed, flags.steps));
});

/** `npm run model` runs the model test of access. It exits with 1 on a disagreement, and with 2 on a usage error. */
import { errorMessage } from '@xylem/base';
import { loadConfig } from '@xylem/service';
import { VERSION } from '@xylem/service/version';
import * as z from 'zod';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { canCreateAccounts } from './driver/nodes.ts';
import { ModelRun } from './run.ts';
import type { Sequence } from './run.ts';
import { OPENINGS } from './steps/openings.ts';
import { randomSequence } from './steps/random-steps.ts';

const openings = Object.values(OPENINGS).flat();
const count = z.coerce.number().int().min(1);
const schema = z.strictObject({
  seed: count.max(0xffff_ffff).optional().describe('run only the random sequence of this seed'),
  steps: count.default(2_000).describe('length of the random sequence'),
  opening: z
    .enum(['all', ...openings.map(({ name }) => name)])
    .optional()
    .describe('run only this scripted sequence, or all of them'),
  patienceMs: count.default(WAIT_MS).describe('how long the deployment may take to agree with the oracle'),
  forwarded: z.boolean().default(false).describe('connect users to a root proxy that holds no tunnel'),
  siteProxy: z.boolean().default(false).describe("visit berlin's apps and published hosts through a site proxy"),
  trace: z.boolean().default(false).describe('print each step'),
});

function selectSequences({ seed, steps, opening, siteProxy }: z.output<typeof schema>): readonly Sequence[] {
  const all = openings.filter((each) => siteProxy || !OPENINGS.siteProxy.includes(each));
  if (seed === undefined && opening === undefined) return [...all, randomSequence(1, steps)];
  const scripted = opening === 'all' ? all : openings.filter(({ name }) => opening === name);
  return seed === undefined ? scripted : [...scripted, randomSequence(seed, steps)];
}

async function main(config: z.output<typeof schema>): Promise<boolean> {
  const run = await ModelRun.start({
    patienceMs: config.patienceMs,
    isForwarded: config.forwarded,
    hasSiteProxy: config.siteProxy || OPENINGS.siteProxy.some(({ name }) => name === config.opening),
    ...(config.trace && { trace: console.log }),
  });
  let hasPassed = true;
  try {
    for (const sequence of selectSequences(config)) {
      const startedAt = performance.now();
      try {
        await run.follow(sequence);
        console.log(`${sequence.name} passed in ${((performance.now() - startedAt) / 1_000).toFixed(1)} s`);
      } catch (error) {
        console.error(errorMessage(error));
        hasPassed = false;
      }
    }
    console.log(run.tally.format());
  } finally {
    await run.close();
  }
  return hasPassed;
}

const summary =
  "Compares every access path of a real deployment with the manual's rules. By default, it runs the openings and seed 1.";
const input = { argv: process.argv.slice(2), env: {} };
const outcome = loadConfig({ service: 'npm run model --', version: VERSION, summary, schema }, input);
if (outcome.kind === 'shown') {
  console.log(outcome.text);
} else if (outcome.kind !== 'loaded' || !canCreateAccounts()) {
  console.error(
    outcome.kind === 'loaded' ? 'cannot create a mount namespace for the SSH servers; run as root' : outcome.text,
  );
  process.exitCode = 2;
} else {
  process.exitCode = (await main(outcome.config)) ? 0 : 1;
}

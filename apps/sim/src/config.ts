import { loadConfig } from '@xylem/service';
import type { ConfigInput, ConfigResult } from '@xylem/service';
import { VERSION } from '@xylem/service/version';
import * as z from 'zod';

const schema = z.strictObject({
  seed: z.coerce
    .number()
    .int()
    .min(0)
    .max(0xffff_ffff)
    .default(1)
    .describe('seed to run, or the first seed of --seeds; prefix hexadecimal values with 0x'),
  seeds: z.coerce
    .number()
    .int()
    .min(1)
    .max(10_000_000)
    .default(1)
    .describe('number of consecutive seeds to run, starting at --seed'),
  trace: z.boolean().default(false).describe('print the events of every process'),
  planted: z.boolean().default(false).describe('inject each known bug in turn and show which invariant detects it'),
  compare: z.boolean().default(false).describe('compare greedy discovery with simpler agents, and update its page'),
  sites: z.coerce
    .number()
    .int()
    .min(1)
    .max(200_000)
    .optional()
    .describe('connect this many sites, then replace a tenth of the root proxies'),
  proxies: z.coerce.number().int().min(2).max(500).default(100).describe('number of root proxies for --sites'),
  tunnelsPerAgent: z.coerce.number().int().min(1).max(64).default(3).describe('root proxies per agent for --sites'),
});

export type SimConfig = z.output<typeof schema>;

export function readSimConfig(input: ConfigInput): ConfigResult<SimConfig> {
  const summary = 'Simulates deployments with faults in virtual time and checks every invariant after each step.';
  return loadConfig({ service: 'npm run sim --', version: VERSION, summary, schema }, input);
}

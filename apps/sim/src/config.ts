import { loadConfig } from '@xylem/service';
import type { ConfigInput, ConfigResult } from '@xylem/service';
import * as z from 'zod';

const schema = z.strictObject({
  seed: z.coerce
    .number()
    .int()
    .min(0)
    .max(0xffff_ffff)
    .default(1)
    .describe('the seed to run, or the first of --seeds; hexadecimal with 0x'),
  seeds: z.coerce.number().int().min(1).max(10_000_000).default(1).describe('how many seeds, from --seed on'),
  trace: z.boolean().default(false).describe('print what every process did, in columns'),
  planted: z.boolean().default(false).describe('plant one bug after the other, and show which promise catches it'),
});

export type SimConfig = z.output<typeof schema>;

export function readConfig(input: ConfigInput): ConfigResult<SimConfig> {
  const summary = 'Runs whole deployments in virtual time, with faults, and checks every promise after every step.';
  return loadConfig({ service: 'npm run sim --', version: '0.1.0', summary, schema }, input);
}

import { httpUrl, loadConfig } from '@xylem/service';
import type { ConfigInput, ConfigResult } from '@xylem/service';
import { VERSION } from '@xylem/service/version';
import * as z from 'zod';

const schema = z.strictObject({
  check: z
    .boolean()
    .default(false)
    .describe('unattended: put real traffic and faults through it, print a summary, exit 0 or 1'),
  dir: z
    .string()
    .min(1)
    .optional()
    .describe('folder for all state (default .xylem/demo; with --check a temporary one)'),
  otlp: httpUrl('http://127.0.0.1:4318').optional().describe('collector for traces of all services, by OTLP over HTTP'),
});

export type DemoConfig = z.output<typeof schema>;

export function readConfig(input: ConfigInput): ConfigResult<DemoConfig> {
  return loadConfig(
    { service: 'npm start --', version: VERSION, summary: 'a whole Xylem deployment on this machine', schema },
    input,
  );
}

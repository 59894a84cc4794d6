import { httpUrl, loadConfig } from '@xylem/service';
import type { ConfigInput, ConfigResult } from '@xylem/service';
import { VERSION } from '@xylem/service/version';
import * as z from 'zod';

const schema = z.strictObject({
  check: z
    .boolean()
    .default(false)
    .describe('run traffic and fault checks unattended, print a summary and exit with status 0 or 1'),
  dir: z
    .string()
    .min(1)
    .optional()
    .describe('directory for all state (default: .xylem/demo, or a temporary directory with --check)'),
  etcd: z
    .boolean()
    .default(false)
    .describe("keep the membership and the claims in a real etcd, not the registry's own store"),
  otlp: httpUrl('http://127.0.0.1:4318')
    .optional()
    .describe('OTLP/HTTP endpoint that receives the traces of all services'),
});

export type DemoConfig = z.output<typeof schema>;

export function readDemoConfig(input: ConfigInput): ConfigResult<DemoConfig> {
  return loadConfig(
    { service: 'npm start --', version: VERSION, summary: 'Runs a complete Xylem deployment on this machine.', schema },
    input,
  );
}

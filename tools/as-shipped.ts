/** `node as-shipped.ts <program> [args...]` runs a repository script against the packaged `xylem` executable. */
import { dirname, join } from 'node:path';

import { runChild } from './launcher/child.mjs';
import { temporaryExecutable } from './shipping/executable.ts';

const root = dirname(import.meta.dirname);
const [program = '', ...args] = process.argv.slice(2);
const env = { ...process.env, SHIPPED_XYLEM: await temporaryExecutable(root) };
process.exitCode = await runChild(process.execPath, [join(root, program), ...args], env);

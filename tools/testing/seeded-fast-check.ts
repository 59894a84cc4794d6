/** What a test gets when it imports fast-check: the same cases on every run, unless `--shuffle` selects others. */
import { crc32 } from 'node:zlib';

import { configureGlobal } from 'fast-check';

configureGlobal({ seed: crc32(process.env['TEST_SEED'] ?? '') });

export * from 'fast-check';

#!/usr/bin/env node
import { logVerbosity, setLogVerbosity } from '@grpc/grpc-js';
import { isCredentialProblem } from '@xylem/api';
import { runService } from '@xylem/service';
import { start } from './app.ts';
import { loadRegistryConfig } from './config.ts';
import { tuneHeapForStore } from './store/v8-heap.ts';

/** Shutdown deadline. It is longer than the close timeouts in app.ts plus one store operation. */
const STOP_DEADLINE_MS = 8_000;

// Disable the grpc-js log, because its lines are not JSON. Every failure that it logs is also raised as an error.
setLogVerbosity(logVerbosity.NONE);

void runService({
  name: 'xylem registry',
  load: () => loadRegistryConfig({ argv: process.argv.slice(2), env: process.env }),
  start: (settings) => {
    tuneHeapForStore(settings);
    return start(settings);
  },
  isConfiguration: isCredentialProblem,
  stopDeadlineMs: () => STOP_DEADLINE_MS,
});

import { isCredentialProblem } from '@xylem/api';
import { runService } from '@xylem/service';
import { start } from './app.ts';
import { readConfig } from './config.ts';

/** Extra time after the drain deadline for deregistering and sending final messages. */
const STOP_MARGIN_MS = 6_000;

void runService({
  name: 'xylem root-proxy',
  load: () => readConfig({ argv: process.argv.slice(2), env: process.env }),
  start: (config) => start(config),
  isConfiguration: isCredentialProblem,
  stopDeadlineMs: (config) => config.drain.deadlineMs + STOP_MARGIN_MS,
});

/** Decides which files `npm test` runs: those that start no process or service, and the ones listed here. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';

import { readTestSources } from './test-sources.ts';

/** These files must pass without root, without /proc and with no address but 127.0.0.1. See `@xylem/testkit/skips`. */
export const LISTED_FILES: readonly string[] = [
  'apps/e2e/src/tunnels/discovery.test.ts',
  'apps/e2e/src/tunnels/haproxy.test.ts',
  'apps/leaf-agent/src/attach.test.ts',
  'apps/leaf-agent/src/dial.test.ts',
  'apps/leaf-agent/src/permission.test.ts',
  'apps/leaf-agent/src/resume.test.ts',
  'apps/registry/src/cluster/health/rollback.test.ts',
  'apps/registry/src/cluster/membership/session.test.ts',
  'apps/root-proxy/src/auth/authorisation.test.ts',
  'apps/root-proxy/src/auth/signed-dials.test.ts',
  'apps/root-proxy/src/drain.test.ts',
  'libs/core/platform/src/services.test.ts',
  'libs/core/store/src/compliance.test.ts',
  'libs/features/ssh/e2e/ssh.test.ts',
];

/** Servers do not run on Windows, and most other tests rely on file modes, signals or Unix sockets. */
export const WINDOWS_PROJECTS: RegExp = /^libs\/(?:core\/(?:base|discovery|policy|status|wire)|testing\/simulator)\//;

/** Marks a file whose imports do not show that it starts a process. batch-process.ts fails one that lacks the mark. */
const MARK = /^\/\/ @test-starts: \S/m;
/** Matches what starts a process or a service. */
const STARTER = /^node:child_process$|\/apps\/(?:leaf-agent|registry|root-proxy)\/src\/app\.ts$/;

/** Reports whether a test file, or a test helper that it uses, imports something that starts a process or a service. */
export function startsProcessOrService(root: string, file: string): boolean {
  if (MARK.test(readFileSync(join(root, file), 'utf8'))) return true;
  return readTestSources(root, file).imports.some((target) => STARTER.test(target));
}

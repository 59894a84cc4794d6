/** Runs the steps for clients in the upgrade guide, as they are written there. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { REPOSITORY } from '@xylem/harness';

/** Returns the commands before a rollback, those after it, and those that replace the former if it is too late. */
export function readRollbackSteps(): { readonly before: string; readonly after: string; readonly late: string } {
  const guide = readFileSync(join(REPOSITORY, 'docs', 'reference', 'earlier-releases.md'), 'utf8');
  const section = guide.split(/^## /m).find((text) => text.startsWith('Roll back a client')) ?? '';
  const [before, after, late] = [...section.matchAll(/```sh\n(.*?)```/gs)].map(([, script]) => script);
  assert.ok(before && after && late, 'the upgrade guide lacks the steps');
  return { before, after, late };
}

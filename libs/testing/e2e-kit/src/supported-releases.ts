import { SUPPORT_WINDOW } from '@xylem/base';
import { readReleases } from '@xylem/testkit';
import type { Release } from '@xylem/testkit';

/** The releases whose servers and CLI work with this checkout, oldest first. */
export const SERVER_RELEASES = readReleasesSince(SUPPORT_WINDOW.servers);
/** The releases whose agents serve users, oldest first. */
export const AGENT_RELEASES = readReleasesSince(SUPPORT_WINDOW.agents);

function readReleasesSince(version: string): readonly [Release, ...Release[]] {
  const releases = readReleases();
  const index = releases.findIndex(({ name }) => version === name || version === `${name}.0`);
  const oldest = releases[index];
  if (oldest === undefined) throw new Error(`the support window starts at ${version}, which is not a release`);
  return [oldest, ...releases.slice(index + 1)];
}

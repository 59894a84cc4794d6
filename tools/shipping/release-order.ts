import { compareVersions } from '@xylem/base/versions';
import type { Release } from '@xylem/testkit/releases';

/** Throws unless `version` follows every release. Package managers and remote upgrades skip a version that does not. */
export function assertNewerVersion(version: string, releases: readonly Pick<Release, 'name'>[]): void {
  const later = releases.findLast(({ name }) => compareVersions(name, version) >= 0);
  if (later !== undefined)
    throw new Error(`${version} is not newer than release ${later.name}. Choose a higher version.`);
}

import { readReleases } from '@xylem/testkit';
import type { Release } from '@xylem/testkit';

/** CI tests the first release of each format and the latest release, so that a new release does not make it slower. */
export function isTestedInCi({ name, format }: Release): boolean {
  const releases = readReleases();
  return name === releases.find((each) => each.format === format)?.name || name === releases.at(-1)?.name;
}

import { readReleases } from '@xylem/testkit';
import type { Release } from '@xylem/testkit';

/** CI tests the releases up to 0.2 and the latest two, so that a new release does not make it slower. */
export function isTestedInCi({ name }: Release): boolean {
  return [
    '0.1',
    '0.2',
    ...readReleases()
      .slice(-2)
      .map((each) => each.name),
  ].includes(name);
}

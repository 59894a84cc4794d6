/** Builds the earlier releases that are not cached yet. A test otherwise builds a release when it first needs it. */
import { readReleases, shippedReleaseCommand } from '@xylem/testkit/releases';

for (const release of readReleases()) console.log(`${release.name}: ${(await shippedReleaseCommand(release)).at(-1)}`);

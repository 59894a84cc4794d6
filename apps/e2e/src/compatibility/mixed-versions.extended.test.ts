import { readReleases } from '@xylem/testkit';
import { testMixedVersions } from './mixed-versions.ts';
import { isTestedInCi } from './tiers.ts';

for (const release of readReleases()) if (release.format >= 2 && !isTestedInCi(release)) testMixedVersions(release);

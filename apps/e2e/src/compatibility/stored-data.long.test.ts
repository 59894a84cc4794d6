import { readReleases } from '@xylem/testkit';
import { testStoredData } from './stored-data.ts';
import { isTestedInCi } from './tiers.ts';

for (const release of readReleases()) if (isTestedInCi(release)) testStoredData(release, 'the embedded store');

import { readReleases } from '@xylem/testkit';
import { isOpenedInCi, testStoredData } from './stored-data.ts';

for (const release of readReleases()) if (!isOpenedInCi(release)) testStoredData(release, 'the embedded store');

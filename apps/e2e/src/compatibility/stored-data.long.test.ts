import { readReleases } from '@xylem/testkit';
import { testStoredData } from './stored-data.ts';

for (const release of readReleases()) testStoredData(release, 'the embedded store');
for (const release of readReleases().slice(-1)) testStoredData(release, 'etcd');

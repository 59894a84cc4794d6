import { readReleases } from '@xylem/testkit';
import { testStoredData } from './stored-data.ts';

for (const release of readReleases()) testStoredData(release, 'etcd');

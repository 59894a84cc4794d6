import { readReleases } from '@xylem/testkit';
import { testStoredData } from './stored-data.ts';

for (const release of readReleases().slice(0, -1)) testStoredData(release, 'etcd');

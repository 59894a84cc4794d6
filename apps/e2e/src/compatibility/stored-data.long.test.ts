import { readReleases } from '@xylem/testkit';
import { isFirstOfFormat, testStoredData } from './stored-data.ts';

for (const release of readReleases()) {
  testStoredData(release, 'the embedded store');
  if (isFirstOfFormat(release)) testStoredData(release, 'etcd');
}

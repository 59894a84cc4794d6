import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { REPOSITORY } from '@xylem/harness';

const read = (path: string): string => readFileSync(join(REPOSITORY, path), 'utf8');

/** The HAProxy configurations that users get, by where they are. */
export const SHIPPED_HAPROXY = {
  'deploy/haproxy.cfg': read('deploy/haproxy.cfg'),
  'the manual': /haproxy\.cfg <<END\n([^]*?)^END$/m.exec(read('docs/operate/high-availability.md'))?.[1] ?? '',
};

/** `node tools/compatibility/write-snapshot.ts`: records this checkout's documented names as the latest release's. */
import { globSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

import { readReleases } from '@xylem/testkit/releases';

import { formatSnapshot, selectDocumented, SNAPSHOT_FILE } from './snapshot.ts';
import { currentSurface } from './surface.ts';

const root = join(import.meta.dirname, '..', '..');
const paths = globSync('docs/**/*.{md,json}', { cwd: root });
const pages = new Map(paths.map((path) => [path, readFileSync(join(root, path), 'utf8')]));
const surface = selectDocumented(currentSurface(root), pages);
writeFileSync(join(root, SNAPSHOT_FILE), formatSnapshot({ name: readReleases(root).at(-1)?.name ?? '', surface }));
process.exit(0);

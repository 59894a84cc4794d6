/** `npm run generate`: regenerates the code for proto/, the reference pages, and the snapshot of public names. */
import { writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

import { generated } from './checks/proto.ts';
import { SNAPSHOT_FILE } from './compatibility/snapshot.ts';

const root = dirname(import.meta.dirname);
const outcome = await generated.fix?.(root);
if (outcome?.kind === 'failed') {
  console.error(outcome.output);
  process.exit(1);
}
// These are imported late because they load the code that was just generated.
const { currentSurface } = await import('./compatibility/surface.ts');
writeFileSync(join(root, SNAPSHOT_FILE), `${currentSurface(root).join('\n')}\n`);
const { referencePages } = await import('./reference/pages.ts');
for (const [path, text] of referencePages(root)) writeFileSync(join(root, path), text);
process.exit(0);

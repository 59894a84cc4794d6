/** `npm run generate`: regenerates the code for proto/, and adds new public names to the surface snapshot. */
import { dirname } from 'node:path';

import { generated } from './checks/proto.ts';
import { extendSnapshot } from './compatibility/snapshot.ts';

const root = dirname(import.meta.dirname);
const outcome = await generated.fix?.(root);
if (outcome?.kind === 'failed') {
  console.error(outcome.output);
  process.exit(1);
}
// Imported late because it loads the code that was just generated.
const { currentSurface } = await import('./compatibility/surface.ts');
extendSnapshot(root, currentSurface(root));
process.exit(0);

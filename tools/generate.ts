/** `npm run generate`: regenerates the code for proto/ and the reference pages. */
import { writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

import { generated } from './checks/proto.ts';

const root = dirname(import.meta.dirname);
const outcome = await generated.fix?.(root);
if (outcome?.kind === 'failed') {
  console.error(outcome.output);
  process.exit(1);
}
// This is imported late because it loads the code that was just generated.
const { referencePages } = await import('./reference/pages.ts');
for (const [path, text] of referencePages(root)) writeFileSync(join(root, path), text);
process.exit(0);

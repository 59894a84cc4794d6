/** `npm run test:affected [-- --base <commit>]`: the tests of `npm test` in the projects that nx reports as affected. */
import { dirname } from 'node:path';

import { runNx } from './checks/nx.ts';
import { readWorkspace } from './checks/workspace.ts';
import { testCommand } from './testing/test-command.ts';

const root = dirname(import.meta.dirname);
const { ok, output } = await runNx(root, ['show', 'projects', '--affected', '--json', ...process.argv.slice(2)]);
if (!ok) {
  console.error(`${output}\nnx cannot list the affected projects. Usage: npm run test:affected [-- --base <commit>]`);
  process.exit(2);
}
const names = JSON.parse(output) as readonly string[];
const affected = readWorkspace(root).projects.filter(({ name }) => names.includes(name));
const directories = affected.map(({ directory }) => directory);
console.log(`Affected projects: ${directories.join(', ') || 'none'}`);
if (directories.length > 0) process.exit(await testCommand('standard', [], directories));

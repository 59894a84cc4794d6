import { readFileSync } from 'node:fs';
import { join } from 'node:path';

import { toCheckOutcome, type Check, type Problem } from './check.ts';
import { findHttpClientProblems } from './http-clients.ts';
import { findImageNameProblems } from './image-names.ts';
import { OPERATION_TABLE, findJsonRouteProblems } from './json-routes.ts';
import { findMessageTextProblems } from './message-text.ts';
import { findOldReleaseProblems } from './old-releases.ts';
import { findPrivateInterfaceProblems } from './private-interfaces.ts';
import { findRemedyCommandProblems } from './remedy-commands.ts';
import { isCode, isTestCode, listFiles, readWorkspace } from './workspace.ts';

const VAGUE_NAME = /(?:^|[-./])(utils?|helpers?|managers?|misc)(?=[-./])/;
/** Oxlint finds these markers only in source code, so this check covers the other files. */
const UNFINISHED = /\b(?:TODO|FIXME)\b/;
const MACHINE_PATH = /(?<![\w.~-])\/(?:work|root|home\/[a-z][\w-]*)\//;
/** Files that are built into a container image may refer to paths inside that image. */
const IN_IMAGES = /^deploy\//;
const DOUBLE_CAST = /\bas unknown as\b/;
const OWN_DEADLINE = /\btimeout: \d[\d_]{3,}\b|AbortSignal\.timeout\(\d[\d_]{3,}\)/;
/** Their limits are part of what they measure. */
const BENCHMARKS = 'apps/bench/';
/** Files that are exempt because they describe these rules. */
const EXEMPT_FILES = new Set(['.oxlintrc.json', 'tools/checks/tidy.ts', 'tools/checks/tidy.test.ts']);

/** Enforces the repository rules that the linter cannot. The other rules are in .oxlintrc.json. */
export const tidy: Check = {
  name: 'tidy',
  purpose:
    'no unfinished-work markers, vague file names, local paths, scattered test deadlines, stray private interfaces, second HTTP clients, image names that a stranger can publish, new hand-written routes, branching on message text or releases below the support window, and one index.ts per library',
  run: async (root) => toCheckOutcome(await tidyProblems(root)),
};

async function tidyProblems(root: string): Promise<readonly Problem[]> {
  const files = listFiles(root);
  const indexes = readWorkspace(root)
    .projects.filter(
      ({ directory, name, entries }) =>
        directory.startsWith('libs/') &&
        ![...entries].some((entry) => entry !== name) &&
        !files.includes(`${directory}/src/index.ts`),
    )
    .map(({ directory }) => ({
      file: `${directory}/src/index.ts`,
      message: 'missing; every library needs an index.ts',
    }));
  const routes = files.includes(OPERATION_TABLE) ? await findJsonRouteProblems(root) : [];
  return [...files.flatMap((file) => fileProblems(root, file)), ...indexes, ...routes];
}

function fileProblems(root: string, file: string): readonly Problem[] {
  const [, vague] = (isCode(file) && VAGUE_NAME.exec(file)) || [];
  const named =
    vague === undefined ? [] : [{ file, message: `"${vague}" is too vague; name the file after what it does` }];
  const bytes = readFileSync(join(root, file));
  if (EXEMPT_FILES.has(file) || bytes.includes(0)) return named;
  const content = bytes.toString('utf8');
  const inText = content.split('\n').flatMap((text, index) => {
    const unfinished = UNFINISHED.exec(text);
    const path = IN_IMAGES.test(file) ? null : MACHINE_PATH.exec(text);
    const isCast = isCode(file) && !isTestCode(file) && DOUBLE_CAST.test(text);
    const hasOwnDeadline = isCode(file) && isTestCode(file) && !file.startsWith(BENCHMARKS) && OWN_DEADLINE.test(text);
    return [
      ...(unfinished ? [`${unfinished[0]}: finish it or file an issue`] : []),
      ...(path ? [`${path[0]} is a machine-specific path`] : []),
      ...(isCast ? ['a cast through unknown bypasses type checking'] : []),
      ...(hasOwnDeadline ? ['take the deadline from @xylem/testkit/deadlines, or rely on that of the test'] : []),
    ].map((message) => ({ file, line: index + 1, message }));
  });
  return [
    ...named,
    ...inText,
    ...findHttpClientProblems(file, content),
    ...findImageNameProblems(file, content),
    ...findMessageTextProblems(file, content),
    ...findOldReleaseProblems(file, content),
    ...findPrivateInterfaceProblems(file, content),
    ...findRemedyCommandProblems(file, content),
  ];
}

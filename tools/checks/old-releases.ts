/** Finds source that is kept for releases below the support window. Only the readers of stored data may know them. */
import { SUPPORT_WINDOW } from '@xylem/base';
import { compareVersions } from '@xylem/base/versions';

import type { Problem } from './check.ts';
import { isCode, isTestCode } from './workspace.ts';

/** Generated files repeat the comments of proto/. */
const EXEMPT = /(?:^|\/)(?:migration|gen)\//;
/** White space, also across the lines of a comment. */
const GAP = String.raw`(?: |\n\s*(?:\*|//|#) )`;
const SERVER = 'registry|registries|root prox(?:y|ies)|servers?|clients?|CLI';
const PROGRAM = `${SERVER}|agents?|peers?|components?|builds?`;
/** The first release is 0.1. A number with a unit is a decimal, and one with more parts is an address. */
const VERSION = String.raw`(?<![\w.])(?!0\.0\b)(\d+\.\d+(?:\.0)?)(?![\w%]|\.\d| (?:ms|s|[KMG]i?B|seconds?|times|to \d)\b)`;
/** Only the words around a number tell a release from a decimal or from another program's version. */
const MENTION = new RegExp(
  [
    String.raw`\b(?:releases?|xylem|${PROGRAM})${GAP}(?:(?:of|of release|from|before|up to|runs)${GAP})?${VERSION}`,
    String.raw`\b(?:in|before|since|until|older than|is of)${GAP}${VERSION}`,
    String.raw`${VERSION}${GAP}(?:${PROGRAM}|installation|tokens?|certificates?|policy|name)\b`,
    String.raw`'(?=\d+\.\d+\.0')${VERSION}`,
  ].join('|'),
  'gi',
);

export function findOldReleaseProblems(file: string, text: string): readonly Problem[] {
  if (/(?:^|\/)compat\//.test(file))
    return [{ file, message: 'delete code for old programs, and put readers of stored data in migration/' }];
  if (EXEMPT.test(file) || !(file.endsWith('.proto') || (isCode(file) && !isTestCode(file)))) return [];
  return [...text.matchAll(MENTION)].flatMap((match) => {
    const [mention, ...versions] = match;
    const release = versions.join('');
    const oldest = new RegExp(SERVER, 'i').test(mention) ? SUPPORT_WINDOW.servers : SUPPORT_WINDOW.agents;
    if (compareVersions(release, oldest) >= 0) return [];
    const line = text.slice(0, match.index).split('\n').length;
    const remedy = 'delete what serves it, or move a reader of stored data to migration/';
    return [{ file, line, message: `release ${release} is below the support window; ${remedy}` }];
  });
}

/** Finds images of this project whose names lack a registry. Engines look those up on Docker Hub, where anyone may own them. */
import type { Problem } from './check.ts';

/** What precedes an image's name in Compose files, charts, Dockerfiles and commands. */
const CONTEXT = String.raw`(?:\b(?:image|repository): (?:&\w+ )?(?:\$\{\w+:-)?|_IMAGE=|^FROM |\b(?:docker|podman)\b.*(?: -t | --tag[ =]| (?:pull|push) ))`;
const UNQUALIFIED = new RegExp(String.raw`${CONTEXT}['"]?(xylem[\w-]*(?:/[\w/-]+)?)(?![\w./-]| AS )`);
/** These files describe earlier releases, or test that such names are handled. */
const EXEMPT = /^CHANGELOG\.md$|\.test\.ts$/;

export function findImageNameProblems(file: string, text: string): readonly Problem[] {
  if (EXEMPT.test(file)) return [];
  return text.split('\n').flatMap((line, index) => {
    const name = UNQUALIFIED.exec(line)?.[1];
    if (name === undefined) return [];
    return [{ file, line: index + 1, message: `anyone may publish the image ${name}; name it under localhost/` }];
  });
}

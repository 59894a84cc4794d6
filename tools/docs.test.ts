import assert from 'node:assert/strict';
import { existsSync, globSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'node:test';

import { listFiles } from './checks/workspace.ts';
import { listMenuLinks, readMenu } from './site/menu.mjs';

const ROOT = join(import.meta.dirname, '..');
const PAGES = [...globSync('*.md', { cwd: ROOT }), ...globSync('docs/**/*.md', { cwd: ROOT })];

test('every file and every test that a page names exists', () => {
  for (const page of PAGES) {
    for (const [, file = '', title] of read(page).matchAll(
      /((?:libs|apps|tools)\/[\w./-]+\.(?:tsx?|txt))(?:: "([^"]+)")?/g,
    )) {
      assert.ok(existsSync(join(ROOT, file)), `${page} names ${file}, which does not exist`);
      if (title !== undefined) assert.ok(read(file).includes(title), `${page}: ${file} has no test "${title}"`);
    }
  }
});

test('every link between pages points to an existing page and heading', () => {
  for (const page of [...PAGES, 'tools/attacks.md']) {
    for (const [, path = '', anchor] of read(page).matchAll(/\]\(([^)#\s]*)(?:#([^)]*))?\)/g)) {
      if (/^[a-z]+:/.test(path)) continue;
      const target = path === '' ? page : join(dirname(page), path);
      assert.ok(existsSync(join(ROOT, target)), `${page} links to ${target}, which does not exist`);
      const anchors = anchor === undefined ? [] : headings(target).map(toAnchor);
      assert.ok(anchor === undefined || anchors.includes(anchor), `${page} links to #${anchor}, which ${target} lacks`);
    }
  }
});

test('every page is listed once, in the contents of the manual or of the internals', () => {
  const pages = PAGES.map((page) => page.replaceAll('\\', '/')).filter((page) => !page.endsWith('README.md'));
  const isInternal = (page: string): boolean =>
    /^docs\/internals\/|^docs\/reference\/protocol\.md$|^CONTRIBUTING/.test(page);
  const listed = (contents: string): string[] =>
    listMenuLinks(readMenu(ROOT, contents))
      .map((link) => `${link.slice(1)}.md`)
      .toSorted();
  assert.deepEqual(listed('docs/README.md'), pages.filter((page) => !isInternal(page)).toSorted());
  assert.deepEqual(listed('docs/internals/README.md'), pages.filter(isInternal).toSorted());
});

test('every page that a message, a comment or a chart names exists', () => {
  for (const file of listFiles(ROOT).filter((name) => !/\.test\.ts$|\.png$/.test(name))) {
    for (const [, page = '', anchor] of read(file).matchAll(/(?<![\w/:])(docs\/[\w/-]+\.md)(?:#([\w-]+))?/g)) {
      assert.ok(existsSync(join(ROOT, page)), `${file} names ${page}, which does not exist`);
      assert.ok(anchor === undefined || headings(page).map(toAnchor).includes(anchor), `${page} lacks #${anchor}`);
    }
  }
});

test('every section of a page that a file names exists', () => {
  for (const file of listFiles(ROOT)) {
    const unwrapped = read(file).replaceAll(/\n\s*(?:\/\/|\*) /g, ' ');
    for (const [, page = '', heading = ''] of unwrapped.matchAll(/\bdocs\/([\w/-]+\.md), "([^"]+)"/g)) {
      assert.ok(headings(`docs/${page}`).includes(heading), `${file} names "${heading}", which ${page} lacks`);
    }
  }
});

test('an old release is named by its version, not by its store format', () => {
  const byFormat = /\bformat [12] (?:agent|cli\b|client|component|registr|release|root prox|service)/i;
  const files = listFiles(ROOT).filter((file) => byFormat.test(read(file).replaceAll(/\s+/g, ' ')));
  assert.deepEqual(files, [], 'write 0.1, 0.2 or 0.3; see docs/reference/compatibility.md');
});

test('the audit event reference lists exactly the event kinds that exist', () => {
  const kinds = read('libs/core/audit/src/types.ts').matchAll(/^ {2}\| '([a-z.-]+)'/gm);
  const page = read('docs/reference/audit-events.md');
  const table = /\n## Events\n(.*?)\n## /s.exec(page)?.[1] ?? '';
  const explained = [...table.matchAll(/^\| (`[^|]*`) \|/gm)].flatMap(([, cell = '']) =>
    [...cell.matchAll(/`([^`]+)`/g)].map(([, kind]) => kind),
  );
  const named = [...kinds].map(([, kind]) => kind);
  assert.equal(explained.length, named.length);
  assert.deepEqual(new Set(explained), new Set(named));
});

function read(file: string): string {
  return readFileSync(join(ROOT, file), 'utf8');
}

function headings(page: string): readonly string[] {
  return [...read(page).matchAll(/^#+ (.+)$/gm)].map(([, heading = '']) => heading);
}

/** Returns the anchor that GitHub generates for a heading. */
function toAnchor(heading: string): string {
  return heading
    .toLowerCase()
    .replaceAll(/[^\w -]/g, '')
    .replaceAll(' ', '-');
}

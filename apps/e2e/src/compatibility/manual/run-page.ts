/** Runs the examples of a manual page against this checkout, in order, in one shell on a machine of their own. */
import assert from 'node:assert/strict';
import { copyFileSync, existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { findDownload, requirePackages } from '@xylem/testkit';
import { runUnderSystemd, systemdSkipReason } from '@xylem/e2e-kit/systemd';
import { adapt, findMissingCounterpart, type Example } from './adaptations.ts';
import { setUpScript } from './machine.ts';
import { readManualPages, type ManualPage } from './pages.ts';

const PAGE_DEADLINE_S = 240;
/** The number of `part-*.extended.test.ts` files. All pages together take longer than one test file may. */
const PARTS = 2;

/** Declares the tests of one part of the manual. `part` starts at 1. */
export function testManualPart(part: number): void {
  for (const [index, page] of readManualPages().entries()) if (index % PARTS === part - 1) testPage(page);
}

/** Declares the test of one page, unless none of its examples can run here. */
function testPage(page: ManualPage): void {
  const commands = page.blocks.flat();
  const examples = commands
    .filter((command) => findMissingCounterpart(page, command) === undefined)
    .map((command) => adapt(page, command));
  if (!examples.some(({ command }) => /\b(?:xylem|ssh)\b/.test(command))) return;
  const options = { skip: systemdSkipReason() };
  test(`the examples in ${page.path} of ${page.release} work`, options, async (t) => {
    const directory = mkdtempSync(join(tmpdir(), 'xylem-manual-'));
    t.after(() => rmSync(directory, { recursive: true, force: true }));
    await requirePackages('jq');
    if (examples.some(({ command }) => command.includes('grpcurl')))
      copyFileSync(join(await findDownload('conda:grpcurl'), 'grpcurl'), join(directory, 'grpcurl'));
    const log = await runUnderSystemd(directory, toScript(examples));
    const read = (name: string): string =>
      existsSync(join(directory, name)) ? readFileSync(join(directory, name), 'utf8') : '';
    const problems = examples.flatMap(({ command, status, output }, index) => {
      const [actual, text] = [read(`${fileOf(index)}.status`).trim(), read(`${fileOf(index)}.log`)];
      if (actual === String(status) && output.test(text)) return [];
      return [
        `$ ${command}\nexpected status ${status} and ${output}, got ${actual || 'no status'}:\n${text.slice(-1_500)}`,
      ];
    });
    assert.ok(problems.length === 0, [...problems, `The machine printed:\n${log.slice(-600)}`].join('\n'));
    t.diagnostic(`${examples.length} of ${commands.length} commands ran`);
  });
}

/** The files sort in the order of the examples, so that a later example can use what an earlier one printed. */
function fileOf(index: number): string {
  return String(index + 1).padStart(2, '0');
}

function toScript(examples: readonly Example[]): string {
  return [
    'PATH=$PATH:/out:/opt/xylem/node_modules/.bin',
    'ln -sf test-node /usr/local/bin/node',
    `(sleep ${PAGE_DEADLINE_S}; kill $$) >/dev/null 2>&1 &`,
    setUpScript(
      !examples.some(({ startsDeployment }) => startsDeployment),
      examples.some(({ command }) => command.includes('.config/xylem')),
    ),
    'set +eu -o pipefail',
    ...examples.map(toStep),
  ].join('\n');
}

function toStep({ before, command, keepsRunning, output }: Example, index: number): string {
  const file = `/out/${fileOf(index)}`;
  const run = `{\n${command}\n} >${file}.log 2>&1 </dev/null`;
  const waitForOutput = ` & retry grep -qsE '${output.source}' ${file}.log`;
  return `${before}\n${run}${keepsRunning ? waitForOutput : ''}\necho $? >${file}.status`;
}

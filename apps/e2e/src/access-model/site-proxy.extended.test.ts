/** The model test of access, with a site proxy in front of berlin's apps. See docs/internals/access-model.md. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { SITE_PROXY } from './driver/deployment.ts';
import { canCreateAccounts } from './driver/nodes.ts';
import { createState } from './oracle/state.ts';
import { ModelRun } from './run.ts';
import { OPENINGS } from './steps/openings.ts';
import { randomSequence } from './steps/random-steps.ts';

const skip = canCreateAccounts() ? false : 'needs root, to give the SSH servers accounts of their own';
const VISITS = /^(?:web-app|published-(?:host|app|passthrough)|appCookie)/;
const openings = [...OPENINGS.busy, ...OPENINGS.waiting].filter(({ steps }) =>
  [...steps(createState())].some(({ open, check }) => VISITS.test(open ?? check ?? '')),
);

describe('apps agree with the manual behind a site proxy', { skip }, () => {
  let run: ModelRun;
  before(async () => void (run = await ModelRun.start({ hasSiteProxy: true })));
  after(() => run?.close());
  for (const sequence of [...openings, ...OPENINGS.siteProxy, randomSequence(2, 240)])
    test(sequence.name, () => run.follow(sequence));

  test('the site proxy served the visits itself', () => {
    const audit = readFileSync(join(run.directory, `${SITE_PROXY}.audit`), 'utf8');
    for (const path of ['web-app', 'published-host']) assert.match(audit, new RegExp(`"${path}"`));
  });
});

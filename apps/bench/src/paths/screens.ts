/** The first paint of each screen of the web UI, and its search. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { HOSTS } from './scene.ts';
import type { Scene } from './scene.ts';
import type { Attempt, PathRow } from './trial.ts';
import { IS_PAINTED, timeKeys, timeLoad } from './web-ui.ts';
import type { WebUi } from './web-ui.ts';

const SEARCH = 'site199';
const KEYSTROKE_TARGET_MS = 100;
const ADMINISTRATION = ['members', 'users', 'policy', 'tokens', 'upgrades', 'certificates', 'workloads', 'authority'];
const SCREENS = [
  ...['', 'overview', 'mesh', 'machines/berlin/a1', 'files/p1/shell.berlin:22', 'apps', 'published', 'terminals'],
  ...['connections', 'recordings', 'access', 'groups', 'users/user1', 'account'],
  ...['audit', 'audit/sessions', 'audit/changes', 'access-report'],
  ...ADMINISTRATION.map((view) => `administration/${view}`),
];

export function listScreenRows(scene: Scene, ui: WebUi): readonly PathRow[] {
  writeFileSync(join(scene.www, 'style.css'), 'h1 { color: green }');
  writeFileSync(join(scene.www, 'index.html'), '<!doctype html><link rel=stylesheet href=style.css><main><h1>Static');
  const attempt: Attempt = async (trial) => {
    const url = `https://${HOSTS.static}:${await scene.nginxPort()}/`;
    await timeLoad(trial, await ui.newPage(trial), url, `${IS_PAINTED} && document.styleSheets.length > 0`);
  };
  const peer = { name: 'a static page from nginx', attempt };
  const paints = SCREENS.map((screen): PathRow => ({
    name: `web UI: first paint of /${screen}`,
    xylem: async (trial) => {
      const page = await ui.newPage(trial);
      await timeLoad(trial, page, `${ui.origin}/${screen}`, `document.querySelector('nav') && ${IS_PAINTED}`);
      // Some of the generated groups are in no rule, and the generated users have no password.
      const alerts = page.locator('main [role=alert]', { hasNotText: /No policy rule names|has no way to sign in/ });
      assert.equal((await alerts.allTextContents()).join(''), '');
    },
    peer,
    grows: true,
    runs: 1,
  }));
  const target: Attempt = (trial) => Promise.resolve(trial.samplesMs.push(KEYSTROKE_TARGET_MS));
  const xylem: Attempt = async (trial) => {
    const page = await ui.open(trial, '/');
    await page.getByRole('searchbox').focus();
    await timeKeys(trial, page, SEARCH, (typed) => `document.activeElement.value === '${typed}'`);
    await page.locator('main').getByText(SEARCH, { exact: true }).first().waitFor();
  };
  const name = 'web UI: a keystroke in the search for sites';
  return [...paints, { name, xylem, peer: { name: 'target', attempt: target }, grows: true }];
}

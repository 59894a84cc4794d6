/** Terminals, and the playback of their recordings. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { basename, join } from 'node:path';
import type { Page } from 'playwright-core';
import { DISTANT_HOST } from '../distance.ts';
import { retryUntilReady } from '../run.ts';
import { copyWith } from './files.ts';
import { LAST_LINE, MB, assertSameText, writeLines } from './inputs.ts';
import { HOSTS, PROMPT } from './scene.ts';
import type { Scene } from './scene.ts';
import { lazily } from './trial.ts';
import type { Attempt, PathRow, Trial } from './trial.ts';
import { shows, timeKeys, timeLoad, waitInPage } from './web-ui.ts';
import type { WebUi } from './web-ui.ts';

const SCREEN = '.xterm-rows';
const KEYS = 'qwzjxkvbn';
const COMMANDS = {
  'xylem ssh': 'xylem ssh -tt shell.berlin',
  'xylem ssh, recorded': 'xylem ssh -tt recorded.berlin',
  gateway: 'ssh-peer -tt gateway',
};
const PEER_COMMAND = 'ssh-peer -tt node';

export function listTerminalRows(scene: Scene, ui: WebUi): readonly PathRow[] {
  const large = writeLines(join(scene.www, 'large.txt'), 15 * MB);
  const print =
    (command: string): Attempt =>
    async (trial) => {
      const copy = join(trial.directory, 'copy');
      await trial.time((signal) => scene.shell(`${command} cat ${large} >${copy}`, signal));
      assertSameText(copy, large);
      if (!command.includes('recorded')) return;
      await scene.shell(`xylem recordings play ${await findLatestRecording(scene)} >${copy}`);
      assertSameText(copy, large);
    };
  const printInBrowser: Attempt = async (trial) => {
    const page = await openWebTerminal(trial, ui, 'limit');
    await page.keyboard.insertText(`cat ${large}`);
    await trial.time(() => page.keyboard.press('Enter').then(() => waitInPage(page, shows(SCREEN, LAST_LINE))));
  };
  const tasks: readonly (readonly [string, (command: string) => Attempt, Attempt])[] = [
    ['print 15 MB in a terminal', print, printInBrowser],
    [
      'open a terminal',
      (command) => (trial) => openTerminal(trial, scene, command, 'time'),
      (trial) => openWebTerminal(trial, ui, 'time'),
    ],
    ['a keystroke', (command) => (trial) => type(trial, scene, command), (trial) => typeInBrowser(trial, ui)],
  ];
  const rows = tasks.flatMap(([task, through, inBrowser]) => {
    const peer = { name: 'ssh', attempt: through(PEER_COMMAND) };
    return [
      ...Object.entries(COMMANDS).map(([way, command]) => ({ name: `${way}: ${task}`, xylem: through(command), peer })),
      { name: `web UI: ${task}`, xylem: inBrowser, peer },
    ];
  });
  return [...rows, ...listPlaybackRows(scene, ui, '10 kB', 10_000), ...listPlaybackRows(scene, ui, '2 MB', 2 * MB)];
}

/** Starts a shell. Resolves with a function that types a key, and waits for its echo. */
async function openTerminal(trial: Trial, scene: Scene, command: string, how: 'time' | 'limit') {
  const child = scene.spawn(`exec ${command}`);
  const exited = once(child, 'exit');
  trial.cleanup.defer(async () => {
    child.kill();
    await exited;
  });
  let output = '';
  child.stdout.on('data', (chunk) => (output += String(chunk)));
  const waitFor = async (text: string, signal: AbortSignal): Promise<void> => {
    while (!output.includes(text)) await once(child.stdout, 'data', { signal });
    output = '';
  };
  await trial[how]((signal) => waitFor(PROMPT, signal));
  return (key: string, signal: AbortSignal): Promise<void> => (child.stdin.write(key), waitFor(key, signal));
}

async function type(trial: Trial, scene: Scene, command: string): Promise<void> {
  const press = await openTerminal(trial, scene, command, 'limit');
  for (const key of KEYS) await trial.time((signal) => press(key, signal));
  assert.ok(Math.min(...trial.samplesMs) >= 2 * scene.roundTripMs, `${command} has bypassed a delayed link`);
}

async function openWebTerminal(trial: Trial, ui: WebUi, how: 'time' | 'limit'): Promise<Page> {
  const page = await ui.open(trial, '/terminals');
  await page.getByRole('button', { name: 'New terminal' }).click();
  await page.getByRole('button', { name: 'shell.berlin', exact: true }).focus();
  await trial[how](() => page.keyboard.press('Enter').then(() => waitInPage(page, shows(SCREEN, PROMPT))));
  await page.locator('.xterm-helper-textarea').focus();
  // A shell outlives its page, and later pages would attach to it.
  trial.cleanup.defer(async () => {
    await page.getByRole('button', { name: 'Close shell.berlin' }).click();
    await page.getByRole('button', { name: 'End shell' }).click();
    await page.getByRole('button', { name: 'Close shell.berlin' }).waitFor({ state: 'detached' });
  });
  return page;
}

async function typeInBrowser(trial: Trial, ui: WebUi): Promise<void> {
  await timeKeys(trial, await openWebTerminal(trial, ui, 'limit'), KEYS, (typed) => shows(SCREEN, typed));
}

function listPlaybackRows(scene: Scene, ui: WebUi, size: string, bytes: number): readonly PathRow[] {
  const file = writeLines(join(scene.www, `played-${bytes}.txt`), bytes);
  const record = lazily(async () => {
    await scene.shell(`${COMMANDS['xylem ssh, recorded']} cat ${file} >/dev/null`);
    return findLatestRecording(scene);
  });
  const play: Attempt = async (trial) => {
    const [id, copy] = [await record(), join(trial.directory, 'copy')];
    await trial.time((signal) => scene.shell(`xylem recordings play ${id} >${copy}`, signal));
    assertSameText(copy, file);
  };
  const playInBrowser: Attempt = async (trial) => {
    const [url, page] = [`${ui.origin}/recordings/${await record()}`, await ui.newPage(trial)];
    await timeLoad(trial, page, url, `${shows(SCREEN, 'line ')} && ${shows('main', 'Verified')}`);
  };
  const attempt: Attempt = async (trial) => {
    const url = `https://${DISTANT_HOST}:${await scene.nginxPort()}/${basename(file)}`;
    await copyWith(scene, file, (to) => `curl -fsSk -H 'Host: ${HOSTS.static}' ${url} -o ${to}`)(trial);
  };
  const peer = { name: 'curl of the text from nginx', attempt };
  return [
    { name: `xylem recordings play: ${size}`, xylem: play, peer },
    { name: `web UI: start playback of ${size}`, xylem: playInBrowser, peer },
  ];
}

/** Waits until the latest recording is complete, and resolves with its ID. */
async function findLatestRecording(scene: Scene): Promise<string> {
  let latest: { readonly id: string; readonly state: string } | undefined;
  await retryUntilReady([scene.proxy.service], async () => {
    [latest] = JSON.parse(await scene.shell('xylem recordings ls --json')) as (typeof latest)[];
    assert.equal(latest?.state, 'ended');
  });
  return latest?.id ?? '';
}

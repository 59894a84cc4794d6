/** Transfers and listings of files and folders. */
import assert from 'node:assert/strict';
import { basename, dirname, join } from 'node:path';
import type { Page } from 'playwright-core';
import { MB, assertSameFile, assertSameFolder, listFiles } from './inputs.ts';
import { writeBytes, writeFlatFolder, writeMixedFolder } from './inputs.ts';
import type { Scene } from './scene.ts';
import { lazily } from './trial.ts';
import type { Attempt, PathRow, Trial } from './trial.ts';
import { shows, waitInPage } from './web-ui.ts';
import type { WebUi } from './web-ui.ts';

const FILE_SIZES = { '10 kB': 10_000, '16 MB': 16 * MB };
const LISTING_SIZES = [20, 5_000];

export function listFileRows(scene: Scene, ui: WebUi): readonly PathRow[] {
  const flat = writeFlatFolder(scene.path('folders', 'flat'), 300, 4_000);
  const mixed = writeMixedFolder(scene.path('folders', 'mixed'), 100);
  return [
    ...listFolderRows(scene, ui, '300 files of 4 kB', flat),
    ...listFolderRows(scene, ui, 'a nested folder of 100 mixed files', mixed),
    ...LISTING_SIZES.map((entries) => buildListingRow(scene, ui, entries)),
    ...Object.entries(FILE_SIZES).flatMap(([size, bytes]) => {
      const file = writeBytes(join(scene.www, `bytes-${bytes}`), bytes);
      return [...listCopyRows(scene, ui, size, file), ...(bytes < MB ? [] : [buildSocksRow(scene, size, file)])];
    }),
  ];
}

function listFolderRows(scene: Scene, ui: WebUi, what: string, folder: string): readonly PathRow[] {
  const tar = (script: (to: string) => string): PathRow['peer'] => ({
    name: 'tar over ssh',
    attempt: async (trial) => {
      await trial.time((signal) => scene.shell(script(trial.directory), signal));
      assertSameFolder(trial.directory, folder);
    },
  });
  const names = listFiles(folder);
  const isNested = names.some((name) => name.includes('/'));
  const uploadFolder: Attempt = async (trial) => {
    await upload(trial, ui, isNested ? folder : names.map((name) => join(folder, name)), names.length);
    assertSameFolder(join(trial.directory, isNested ? basename(folder) : ''), folder);
  };
  const downloadFolder: Attempt = async (trial) => {
    await scene.shell(`python3 -m zipfile -e ${await download(trial, ui, folder)} ${trial.directory}`);
    assertSameFolder(join(trial.directory, basename(folder)), folder);
  };
  return [
    {
      name: `web UI: upload ${what}`,
      xylem: uploadFolder,
      peer: tar((to) => `tar -cC ${folder} . | ssh-peer node tar -xC ${to}`),
    },
    {
      name: `web UI: download ${what}`,
      xylem: downloadFolder,
      peer: tar((to) => `ssh-peer node tar -cC ${folder} . | tar -xC ${to}`),
    },
  ];
}

function buildListingRow(scene: Scene, ui: WebUi, entries: number): PathRow {
  const name = `entries-${entries}`;
  const write = lazily(() => Promise.resolve(writeFlatFolder(scene.path('listings', name), entries, 1)));
  const xylem: Attempt = async (trial) => {
    const page = await openFolder(trial, ui, dirname(await write()));
    await page.getByRole('link', { name, exact: true }).focus();
    await trial.time(async () => {
      await page.keyboard.press('Enter');
      await waitInPage(page, shows('main tbody tr', 'file-0'));
    });
    // A table that shows a part of the folder states the total.
    const total = `${shows('main', entries.toLocaleString('en'))} || document.querySelectorAll('main tbody tr').length === ${entries}`;
    assert.ok(await page.evaluate(total), `the listing does not have ${entries} entries`);
  };
  const attempt: Attempt = async (trial) => {
    const [folder, ssh] = [await write(), `ssh-peer -S ${trial.directory}/master`];
    await scene.shell(`${ssh} -fMN node >/dev/null 2>&1`);
    trial.cleanup.defer(async () => {
      await scene.shell(`${ssh} -O exit node`);
    });
    const listing = await trial.time((signal) => scene.shell(`${ssh} node ls -l ${folder}`, signal));
    assert.equal(listing.match(/file-/g)?.length, entries);
  };
  const peer = { name: 'ls -l over an open ssh connection', attempt };
  return { name: `web UI: list a folder of ${entries} files`, xylem, peer };
}

function listCopyRows(scene: Scene, ui: WebUi, size: string, file: string): readonly PathRow[] {
  const scp = `scp -F ${scene.path('ssh_config')}`;
  return (['upload', 'download'] as const).flatMap((verb) => {
    const copy = (program: string, host: string): Attempt =>
      copyWith(
        scene,
        file,
        (to) => `${program} ${verb === 'upload' ? `${file} ${host}:${to}` : `${host}:${file} ${to}`}`,
      );
    const inBrowser: Attempt = async (trial) => {
      if (verb === 'download') return assertSameFile(await download(trial, ui, file), file);
      await upload(trial, ui, [file], 1);
      assertSameFile(join(trial.directory, basename(file)), file);
    };
    const peer = { name: 'scp', attempt: copy(scp, 'node') };
    return Object.entries({
      'xylem scp': copy('xylem scp', 'shell.berlin'),
      'xylem scp, recorded': copy('xylem scp', 'recorded.berlin'),
      'gateway, scp': copy(scp, 'gateway'),
      'web UI': inBrowser,
    }).map(([way, xylem]) => ({ name: `${way}: ${verb} ${size}`, xylem, peer }));
  });
}

function buildSocksRow(scene: Scene, size: string, file: string): PathRow {
  const through = (listen: (port: number) => string, findHost: () => Promise<string>): Attempt => {
    const start = lazily(() => scene.listen(listen));
    return async (trial) => {
      const curl = `curl -fsS -x socks5h://127.0.0.1:${await start()} http://${await findHost()}/${basename(file)}`;
      await copyWith(scene, file, (to) => `${curl} -o ${to}`)(trial);
    };
  };
  const xylem = through(
    (port) => `xylem proxy --port ${port}`,
    () => Promise.resolve('www.berlin'),
  );
  const attempt = through(
    (port) => `ssh-peer -N -D 127.0.0.1:${port} node`,
    async () => `127.0.0.1:${await scene.appPort()}`,
  );
  return { name: `SOCKS: download ${size}`, xylem, peer: { name: 'ssh -D', attempt }, warmsUp: true };
}

/** Times a script that copies a file. */
export function copyWith(scene: Scene, file: string, script: (to: string) => string): Attempt {
  return async (trial) => {
    const copy = join(trial.directory, 'copy');
    await trial.time((signal) => scene.shell(script(copy), signal));
    assertSameFile(copy, file);
  };
}

function openFolder(trial: Trial, ui: WebUi, folder: string): Promise<Page> {
  return ui.open(trial, `/files/p1/shell.berlin:22${folder}`, `document.querySelector('input[type=file]')`);
}

/** Chooses files, or drops a folder, in the trial's directory. */
async function upload(trial: Trial, ui: WebUi, chosen: string | readonly string[], files: number): Promise<void> {
  const page = await openFolder(trial, ui, trial.directory);
  const devices = await page.context().newCDPSession(page);
  await trial.time(async () => {
    if (typeof chosen === 'string') {
      const data = { items: [], files: [chosen], dragOperationsMask: 1 };
      for (const type of ['dragEnter', 'dragOver', 'drop'] as const)
        await devices.send('Input.dispatchDragEvent', { type, x: 600, y: 400, data });
    } else await page.locator('input[type=file]:not([webkitdirectory])').setInputFiles([...chosen]);
    await waitInPage(page, shows('.upload-status', `of ${files} file${files === 1 ? '' : 's'} uploaded`));
  });
}

/** Downloads a file or a folder, and resolves with the path at which the browser has saved it. */
async function download(trial: Trial, ui: WebUi, path: string): Promise<string> {
  const page = await openFolder(trial, ui, dirname(path));
  await page.getByRole('link', { name: `Download ${basename(path)}`, exact: true }).focus();
  return trial.time(async () => {
    const [started] = await Promise.all([page.waitForEvent('download'), page.keyboard.press('Enter')]);
    return started.path();
  });
}

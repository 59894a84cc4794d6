import { setTimeout as delay } from 'node:timers/promises';
import { chromium } from 'playwright-core';
import type { Page } from 'playwright-core';
import { DISTANT_HOST, narrowLink, startDelayedLink } from '../distance.ts';
import { runCommand, xylemVersion } from '../run.ts';
import type { BenchRun } from '../run.ts';
import { readVersion } from '../tunnels.ts';
import { Turns } from '../turns.ts';
import { readUsage } from '../usage.ts';
import { APP_HOST, THUMBNAILS, TRANSFER_BYTES, startGallery, startNginxRoute, startXylemRoute } from './servers.ts';
import type { WebRoute } from './servers.ts';

type Visit = WebRoute & { readonly page: Page };

const TABLE = 'Web apps';
const CLICK_AFTER_MS = 6_000;
const LOAD = { requests: 10_000, connections: 32 } as const;

/** Measures a web app in Chromium, through Xylem and through nginx over `ssh -R`. */
export async function benchWeb(run: BenchRun): Promise<void> {
  const { rig, options, report } = run;
  report.version('xylem', xylemVersion());
  report.version('nginx', readVersion([['/usr/sbin/nginx', '-v']]));
  const link = await startDelayedLink(rig, 0);
  // h2load resolves no IPv4 address unless the namespace has one besides 127.0.0.1.
  await runCommand(['ip', 'address', 'add', '192.0.2.1/32', 'dev', 'lo']);
  const gallery = await startGallery(rig.directory);
  try {
    for (const roundTripMs of options.roundTripsMs) {
      narrowLink(link, roundTripMs, 0, 0);
      await measureAt(run, gallery.port, roundTripMs);
    }
  } finally {
    await gallery.stop();
  }
  report.about(
    `Headless Chromium loads a page with ${THUMBNAILS} uncached thumbnails of 12 kB from nginx. The visitor's link and the site's link each have the round-trip time shown, and an MTU of 1,500 bytes.`,
    `Each round has new processes, and "cold" is their first request. A click is one request, at least ${CLICK_AFTER_MS / 1_000} s after the page.`,
    'Xylem authenticates every request. The nginx in front of `ssh -R` authenticates nobody, and has HTTP/2, `keepalive 32`, and unbuffered uploads with a window of 4 MiB.',
    `h2load requests ${LOAD.requests} thumbnails over ${LOAD.connections} connections, after as many to warm up. Rounds: ${options.rounds}.`,
  );
}

async function measureAt(run: BenchRun, app: number, roundTripMs: number): Promise<void> {
  const { options, report } = run;
  const host = roundTripMs === 0 ? '127.0.0.1' : DISTANT_HOST;
  const browser = await chromium.launch({
    executablePath: '/usr/bin/chromium',
    chromiumSandbox: process.getuid?.() !== 0,
    args: ['--ignore-certificate-errors', `--host-resolver-rules=MAP ${APP_HOST} ${host}`],
  });
  report.version('chromium', browser.version());
  const visits: Visit[] = [];
  try {
    for (let round = 0; round < options.rounds; round += 1) {
      for (const start of [startXylemRoute, startNginxRoute]) {
        const route = await start(run, app, host);
        visits.push({ ...route, page: await browser.newPage({ extraHTTPHeaders: route.headers }) });
      }
    }
    const record = (row: string, { name }: Visit, ms: number): void =>
      report.record(TABLE, `ms at ${roundTripMs} ms RTT: ${row}`, name, ms);
    const turns = new Turns(visits, options.restMs);
    await turns.each(async (visit) => record('gallery, cold', visit, await loadGallery(visit)), CLICK_AFTER_MS);
    await turns.each(async (visit) => record('gallery, after idle', visit, await loadGallery(visit)));
    await turns.each(async (visit) => record('click', visit, await timeRequest(visit, 'a.gif')), CLICK_AFTER_MS);
    for (const visit of visits) {
      record('16 MB upload', visit, await timeRequest(visit, 'uploaded', TRANSFER_BYTES));
      record('16 MB download', visit, await timeRequest(visit, 'large'));
      if (roundTripMs === 0) await measureRate(run, visit);
    }
  } finally {
    await browser.close();
    for (const { stop } of visits) await stop();
  }
}

async function loadGallery({ page, port }: Visit): Promise<number> {
  // Let the browser finish its work on the previous page.
  await delay(500);
  await page.goto(`https://${APP_HOST}:${port}/`);
  const loaded = await page.evaluate<number>('[...document.images].filter((image) => image.naturalWidth > 0).length');
  if (loaded !== THUMBNAILS) throw new Error(`only ${loaded} of ${THUMBNAILS} thumbnails were loaded`);
  return page.evaluate<number>("performance.getEntriesByType('navigation')[0].loadEventStart");
}

function timeRequest({ page }: Visit, path: string, uploadBytes = 0): Promise<number> {
  return page.evaluate(
    async ([url, bytes]) => {
      const options = bytes === 0 ? {} : { method: 'PUT', body: new Blob([new Uint8Array(bytes)]) };
      const startedAt = performance.now();
      const response = await fetch(url, options);
      if (!response.ok) throw new Error(await response.text());
      await response.body?.pipeTo(new WritableStream());
      return performance.now() - startedAt;
    },
    [path, uploadBytes] as const,
  );
}

async function measureRate({ report }: BenchRun, { name, port, headers, pids }: WebRoute): Promise<void> {
  // h2load takes headers only as arguments. The token's deployment exists only in this private namespace.
  const flags = Object.entries(headers).map((field) => `--header=${field.join(': ')}`);
  const size = [`--requests=${LOAD.requests}`, `--clients=${LOAD.connections}`];
  const load = (): Promise<string> =>
    runCommand(['h2load', ...flags, ...size, `--connect-to=127.0.0.1:${port}`, `https://${APP_HOST}:${port}/a.gif`]);
  const readCpuMs = (): number => pids.reduce((total, pid) => total + 1_000 * readUsage(pid).cpuSeconds, 0);
  await load();
  const cpuBeforeMs = readCpuMs();
  const output = await load();
  if (!output.includes(`status codes: ${LOAD.requests} 2xx`)) throw new Error(`some requests failed:\n${output}`);
  report.record(TABLE, 'requests per second', name, Number(/([\d.]+) req\/s/.exec(output)?.[1]));
  report.record(TABLE, 'ms of CPU time per request', name, (readCpuMs() - cpuBeforeMs) / LOAD.requests);
}

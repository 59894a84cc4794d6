/** Times each feature through each interface, beside what people would use without Xylem. Needs its own network namespace. */
import { startDelayedLink } from '../distance.ts';
import { GAP_COLUMNS, GROWTH_TABLE } from '../page/gaps.ts';
import type { Report } from '../report.ts';
import { xylemVersion } from '../run.ts';
import type { BenchRun } from '../run.ts';
import { listCommandRows } from './commands.ts';
import { listFileRows } from './files.ts';
import { listGrowthTasks, measureCost } from './growth.ts';
import type { Cost } from './growth.ts';
import { SEED } from './inputs.ts';
import { REGISTRY_MIB, Scene } from './scene.ts';
import { listScreenRows } from './screens.ts';
import { listServiceRows } from './services.ts';
import { listTerminalRows } from './terminals.ts';
import { DEADLINE_MS, runAttempt } from './trial.ts';
import type { Outcome, PathRow } from './trial.ts';
import { WebUi } from './web-ui.ts';

const ROW_LISTS = [listScreenRows, listCommandRows, listFileRows, listTerminalRows, listServiceRows];
const STALL_TARGETS_MS = { registry: 250, proxy: 50 };

export async function benchPaths(run: BenchRun): Promise<void> {
  const { options, report } = run;
  report.version('xylem', xylemVersion());
  const link = await startDelayedLink(run.rig, 0);
  const isSelected = ({ name }: { readonly name: string }): boolean => options.only.some((part) => name.includes(part));
  // Windows that have grown on a long link do no harm on a short one.
  const roundTripsMs = options.roundTripsMs.toSorted((left, right) => right - left);
  const usualCosts = new Map<string, Cost>();
  for (const scale of options.sizes) {
    const scene = new Scene(link, scale);
    await using _cleanup = scene.cleanup;
    await scene.start(run);
    const ui = new WebUi(scene);
    const rows = ROW_LISTS.flatMap((list) => list(scene, ui)).filter(
      (row) => isSelected(row) && (scale === 1 || row.grows),
    );
    for (const ms of scale === 1 ? roundTripsMs : roundTripsMs.slice(0, 1)) {
      await scene.setRoundTrip(ms);
      await compare(report, scene, scale === 1 ? `${ms} ms` : `${ms} ms, size ${scale}`, rows);
    }
    await scene.setRoundTrip(0);
    for (const task of listGrowthTasks(scene).filter(isSelected)) {
      const cost = await measureCost(scene, task);
      if (scale === 1) usualCosts.set(task.name, cost);
      else recordGrowth(report, scale, task.name, cost, usualCosts.get(task.name));
      await scene.restartCrashed();
    }
  }
  report.about(
    `The gap is Xylem's figure divided by its peer's. A TUN device gives the user's link and the site's link each the round trip shown. The peers are OpenSSH and nginx, and reach the site through \`ssh -R\`, so their bytes cross the same two links. A direct peer has one link of twice the length.`,
    `Inputs come from the seed ${SEED}, and every result is checked at its target. A quick task is repeated for half a second, and shows its median. A task is stopped after ${DEADLINE_MS / 1_000} s.`,
    'Tasks in the web UI run in Chromium, on a screen that is already open. A first paint or a playback starts with an empty cache and no connection, and ends when the screen shows its data. Screens, playback and the API have no peer, so their baseline is a static file from nginx.',
    `Size 1 has 300 users in 20 groups each, 100 rules, 50 apps and 200 offline sites, and size 10 has ten times each. The registry has ${REGISTRY_MIB} MiB. Size 10 repeats the screens, the API and the everyday commands on the longest link.`,
    "Administrators' commands run once, without delay. Their baseline is ten times the figure at size 1, or the target. A stall is the longest answer to a health request, which is sent every 10 ms.",
  );
}

async function compare(report: Report, scene: Scene, table: string, rows: readonly PathRow[]): Promise<void> {
  const peers = new Map<PathRow['peer'], Outcome>();
  for (const { name, xylem, peer, runs, warmsUp = false } of rows) {
    for (const attempt of warmsUp ? [xylem, peer.attempt] : []) await runAttempt(scene.rig.directory, attempt, 1);
    const outcome = await runAttempt(scene.rig.directory, xylem, runs);
    for (const ms of outcome.samplesMs) report.record(table, name, GAP_COLUMNS[outcome.end ?? 'done'], ms);
    await scene.restartCrashed();
    const other = peers.get(peer) ?? (await runAttempt(scene.rig.directory, peer.attempt));
    peers.set(peer, other);
    if (other.end === undefined) for (const ms of other.samplesMs) report.record(table, name, peer.name, ms);
  }
}

function recordGrowth(report: Report, scale: number, name: string, cost: Cost, usual: Cost | undefined): void {
  const record = (row: string, value: number, baseline: string, allowed: number | undefined): void => {
    const table = `${GROWTH_TABLE} ${scale}`;
    report.record(table, `${name}: ${row}`, GAP_COLUMNS[cost.end ?? 'done'], value);
    if (allowed !== undefined) report.record(table, `${name}: ${row}`, baseline, allowed);
  };
  const [scaled, known] = [`${scale} × size 1`, usual?.end === undefined ? usual : undefined];
  record('time', cost.samplesMs[0] ?? 0, scaled, known && scale * (known.samplesMs[0] ?? 0));
  if (cost.end !== undefined) return;
  record("the registry's CPU time", cost.cpuMs, scaled, known && scale * known.cpuMs);
  record("the registry's peak in MiB", cost.peakMib, 'limit', REGISTRY_MIB);
  record('longest stall of the registry', cost.registryStallMs, 'target', STALL_TARGETS_MS.registry);
  record('longest stall of the root proxy', cost.proxyStallMs, 'target', STALL_TARGETS_MS.proxy);
}

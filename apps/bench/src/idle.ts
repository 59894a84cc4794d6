import { setTimeout as delay } from 'node:timers/promises';
import { ECHO_PORT, EchoConnection, NatSite } from '@xylem/harness';
import { READY_MS, xylemVersion } from './run.ts';
import type { BenchRun } from './run.ts';

const TABLE = 'Idle traffic';
const NAT_TIMEOUT_S = 120;
const MONTH_S = 30 * 24 * 3_600;
/** By default, a certificate lasts an hour and is renewed halfway. */
const RENEWALS_PER_MONTH = MONTH_S / 1_800;
const SEARCH_MS = 20 * 60_000;
const SHORT_CERTIFICATE_MS = 10_000;
/** Time for the last packets of an exchange. */
const SETTLE_MS = 1_000;
const AGENTS = {
  default: {},
  metered: { metered: true },
  'default-websocket': { transport: 'websocket' },
  'metered-websocket': { metered: true, transport: 'websocket' },
} as const;

/** Counts the IP bytes of idle agents, side by side, each behind a NAT of its own. */
export async function benchIdle(run: BenchRun): Promise<void> {
  const { rig, options, report } = run;
  report.version('xylem', xylemVersion());
  await rig.startRegistry();
  const root = (await rig.startProxy('p1')).addresses.public;
  await Promise.all(
    Object.entries(AGENTS).map(async ([name, config]) => {
      const site = await NatSite.create(rig, name, NAT_TIMEOUT_S);
      await site.startAgent({ root, config });
      await delay(SETTLE_MS);
      report.record(TABLE, 'KB to connect', name, site.countBytes() / 1e3);
      if ('metered' in config) await waitForKeepalive(run, site);
      await measure(run, site);
      const dialBytes = await countDuring(site, async () => {
        const connection = await EchoConnection.open(root, `echo.${name}:${ECHO_PORT}`);
        await connection.exchange(1);
        await connection.end();
      });
      report.record(TABLE, 'KB for the next dial', name, dialBytes / 1e3);
    }),
  );
  report.about(
    `Each agent has one root proxy and runs behind an nftables NAT that forgets idle flows after ${NAT_TIMEOUT_S} s. All its IPv4 packets were counted in both directions for ${options.seconds} s. For a metered agent, counting began after the agent had measured the NAT's timeout. The counted period includes the unanswered FIN packets of its last probe, so the monthly figure is slightly too high.`,
    `One certificate renewal was then counted. A month has 30 days and ${RENEWALS_PER_MONTH} renewals.`,
  );
}

async function waitForKeepalive({ rig: { recorder }, report }: BenchRun, site: NatSite): Promise<void> {
  const { fields } = await recorder.until(
    `${site.agent} has measured the NAT's timeout`,
    () => recorder.events('keepalive.probed', site.agent).find((line) => line.fields['isSettled'] === true),
    SEARCH_MS,
  );
  await delay(SETTLE_MS);
  report.record(TABLE, "KB until the NAT's timeout is known", site.name, site.countBytes() / 1e3);
  report.record(TABLE, 's between keepalives', site.name, Number(fields['intervalMs']) / 1_000);
}

async function measure({ rig, options: { seconds }, report }: BenchRun, site: NatSite): Promise<void> {
  const { name, agent } = site;
  // The rig's certificates last a day, so no renewal falls into this period.
  const idleBytes = await countDuring(site, () => delay(seconds * 1_000 - SETTLE_MS));
  const renewalBytes = await countDuring(site, async () => {
    await rig.credentials(`${name}-a1`, { kind: 'agent', leaf: name, agent: 'a1' }, SHORT_CERTIFICATE_MS);
    await rig.recorder.until(`${agent} has renewed`, () => rig.recorder.events('identity.renewed', agent)[0], READY_MS);
  });
  const idleMb = (idleBytes * MONTH_S) / seconds / 1e6;
  const renewalMb = (renewalBytes * RENEWALS_PER_MONTH) / 1e6;
  report.record(TABLE, 'MB a month, tunnel', name, idleMb);
  report.record(TABLE, 'MB a month, certificate renewals', name, renewalMb);
  report.record(TABLE, 'MB a month in all', name, idleMb + renewalMb);
}

async function countDuring(site: NatSite, action: () => Promise<unknown>): Promise<number> {
  const before = site.countBytes();
  await action();
  await delay(SETTLE_MS);
  return site.countBytes() - before;
}

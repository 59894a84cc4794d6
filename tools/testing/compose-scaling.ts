/** Adds ten root proxies with the manual's command and removes them again, during downloads and shells. */
import assert from 'node:assert/strict';
import { eventually } from '@xylem/testkit/eventually';

interface ScalingTools {
  /** The documented commands that add the replicas and remove them. */
  readonly commands: readonly string[];
  readonly shell: (line: string) => string;
  /** Waits until both sites have claimed this many root proxies. */
  readonly awaitClaims: (proxies: number) => Promise<unknown>;
  /** Opens shells and keeps opening connections. The result stops that, and throws if one has failed. */
  readonly startLoad: () => Promise<() => string>;
  /** Runs curl where a browser would run. */
  readonly curl: (args: readonly string[]) => string;
  readonly log: (text: string) => void;
}

interface LogLine {
  readonly time: string;
  readonly instance: string;
  readonly event: string;
  readonly proxy?: string;
  readonly target?: string;
}

const [REPLICAS, AGENTS] = [10, 3];
const WAIT = { timeoutMs: 120_000 };
const DOWNLOAD_MIB = 64;

/**
 * The first three downloads pause until /tmp/go exists, so they outlast the replicas and must resume. The other three
 * cannot resume, so a drain must wait for them.
 */
const DOWNLOADS = `
  for n in 1 2 3; do
    ssh web.berlin cat /srv/www/large | { head -c 1M; touch /tmp/begun$n; until [ -e /tmp/go ]; do sleep 1; done; cat; } | sha256sum &
  done
  until [ -e /tmp/begun1 ] && [ -e /tmp/begun2 ] && [ -e /tmp/begun3 ]; do sleep 0.2; done
  for n in 1 2 3; do
    curl -sS --limit-rate 3M -p -x https://xylem.internal:7200 http://web.berlin/large | sha256sum &
  done
  sleep 2; touch /tmp/running; wait`;

export async function checkScaling({
  commands,
  shell,
  awaitClaims,
  startLoad,
  curl,
  log,
}: ScalingTools): Promise<void> {
  const [add = '', remove = ''] = commands;
  const administer = (command: string): string => shell(`docker-compose exec -T enrolment xylem ${command}`);
  const countScraped = (): string =>
    curl(['-sS', '-G', 'http://127.0.0.1:9090/api/v1/query', '--data-urlencode', 'query=sum(up{job="root-proxy"})']);
  const listReplicaEvents = (): readonly string[] =>
    administer('audit --require-complete --json').match(/\{.*"instance":"root-proxy-.*\}/g) ?? [];

  const stopFirstLoad = await startLoad();
  shell(add);
  await awaitClaims(3 + REPLICAS);
  log(describeClaims(shell('docker-compose logs --no-log-prefix root-proxy berlin-a berlin-b tokyo-a')));
  await eventually(countScraped, new RegExp(`"${3 + REPLICAS}"`), WAIT);

  // Most of these connections go through a replica.
  const stopSecondLoad = await startLoad();
  const makeFile = `head -c ${DOWNLOAD_MIB}M /dev/urandom | tee /srv/www/large | sha256sum`;
  const checksum = shell(`docker-compose exec -T berlin-web sh -c '${makeFile}'`);
  const before = listReplicaEvents();
  const downloads = shell(`docker-compose run -d -T user bash -c '${DOWNLOADS}'`).trim();
  shell(`timeout 60 docker exec ${downloads} sh -c 'until [ -e /tmp/running ]; do sleep 0.2; done'`);
  shell(remove);
  await awaitClaims(3);
  shell(`docker exec ${downloads} touch /tmp/go; timeout 120 docker wait ${downloads}`);
  assert.equal(shell(`docker logs ${downloads} 2>&1; docker rm ${downloads} >/dev/null`), checksum.repeat(6));
  for (const stop of [stopFirstLoad, stopSecondLoad]) log(`while scaling: ${stop()}`);

  const after = new Set(listReplicaEvents());
  assert.ok(
    before.some((line) => line.includes('"dial.allowed"')),
    'no connection went through a replica',
  );
  assert.deepEqual(
    before.filter((line) => !after.has(line)),
    [],
  );
  assert.doesNotMatch(administer('doctor'), /root-proxy-\d/);
  log(`six downloads are whole, and searches find ${after.size} audit events of the removed replicas`);
}

/** Summarizes how long the agents took to reach the replicas after these had registered. */
function describeClaims(logs: string): string {
  const lines = (logs.match(/^\{.*\}$/gm) ?? []).map((line) => JSON.parse(line) as LogLine);
  const registeredMs = new Map(
    lines
      .filter(({ event }) => event === 'registry.connected')
      .map(({ instance, time }) => [instance, Date.parse(time)]),
  );
  const reached = lines.filter(
    ({ event, proxy = '' }) => event === 'discovery.dial_succeeded' && registeredMs.has(proxy),
  );
  const firsts = [...Map.groupBy(reached, ({ instance, proxy }) => `${instance} ${proxy}`).values()];
  assert.equal(firsts.length, REPLICAS * AGENTS);
  const delays = firsts.map(([first]) => Date.parse(first?.time ?? '') - (registeredMs.get(first?.proxy ?? '') ?? 0));
  const failed = lines.filter(
    ({ event, target = '' }) => event === 'discovery.dial_failed' && registeredMs.has(target),
  );
  return `every agent reached every replica within ${Math.max(...delays)} ms of its registration; ${failed.length} dials failed`;
}

/** Installs, operates, upgrades and restores both charts on a real kubelet, with the manual's commands. It needs root. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { connect } from 'node:net';
import { once } from 'node:events';
import { join, relative } from 'node:path';
import { test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { REPOSITORY, xylemCommand } from '@xylem/harness';
import { LONG_WAIT_MS, WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';
import { BALANCER_ADDRESS, NODE_ADDRESS, enterNamespaces, isInNamespaces, runScenario } from './cluster.ts';
import { NEXT_TAG } from './images.ts';

const MANUAL = readFileSync(join(REPOSITORY, 'docs/operate/kubernetes.md'), 'utf8')
  .replaceAll('root.example.com', 'root.test')
  .replaceAll('grafana.monitoring', 'grafana.test');
const XA = 'kubectl exec -i xylem-registry-0 -c admin -- xylem';
const IN_AGENT = 'kubectl exec berlin-0 -- xylem';
const PATIENTLY = { retryErrors: true, timeoutMs: LONG_WAIT_MS, intervalMs: 2_000 };

const readBlocks = (heading) =>
  [...MANUAL.split(`## ${heading}\n`)[1].matchAll(/```\w+\n(.*?)```/gs)].map(([, block]) => block);

async function dial() {
  const options = { headers: { connection: 'close' }, signal: AbortSignal.timeout(WAIT_MS) };
  assert.equal(await (await fetch('http://127.0.0.1:8080', options)).text(), 'hello');
  return true;
}

/** A browser does not retry, as the CLI does. */
async function openPublicPort() {
  const socket = connect(443, BALANCER_ADDRESS);
  await once(socket, 'connect', { signal: AbortSignal.timeout(WAIT_MS) }).finally(() => socket.destroy());
}

async function install(cluster) {
  await cluster.run(readBlocks('Install the root cluster')[0]);
  await cluster.assignLoadBalancer('xylem');
  await cluster.awaitRollout('xylem-registry', 'xylem-root');
  await cluster.run((await cluster.run('helm get notes xylem')).match(/^ +(alias|xa) .*/gm).join('\n'));
  const [values, command] = readBlocks('Install an agent');
  writeFileSync(cluster.path('berlin.yaml'), values);
  const steps = (await cluster.run(command)).match(/^ +(umask|xylem|kubectl) .*/gm);
  await cluster.run([`alias xylem='${XA}'`, ...steps].join('\n'));
  await cluster.awaitRollout('berlin');

  const policy = { rules: [{ name: 'all', allow: ['everyone'], sites: ['berlin'], nodes: ['*'] }] };
  const added = await cluster.run(`umask 077; head -c 24 /dev/urandom | base64 > password
    echo '${JSON.stringify(policy)}' | ${XA} policy set -
    for user in bob carol; do ${XA} users add $user --password-file - < password; done`);
  const [xylem] = xylemCommand();
  await cluster.run(
    `${xylem} login --root root.test:443 --user bob ${/--pin \S+/.exec(added)[0]} --password-file password`,
  );
  spawn(xylem, ['forward', '8080:grafana.berlin:80'], { env: { HOME: cluster.api.directory }, stdio: 'inherit' });
  await eventually('a dial succeeds', dial, PATIENTLY);
}

async function operate(cluster) {
  const [, close] = readBlocks('Run commands');
  assert.match(await cluster.run(close), /site berlin is closed/);
  assert.doesNotMatch(await cluster.run(`${IN_AGENT} site close 2>&1`), /cannot write/);
  await assert.rejects(dial());
  assert.match(await cluster.run(close.replace('site close', 'site open')), /site berlin is open/);
  await eventually('the site is open again', dial, PATIENTLY);
  assert.match(await cluster.run(`${IN_AGENT} doctor`), /berlin-0 of site berlin is running/);
  assert.match(await cluster.run(`${IN_AGENT} nodes ls`), /grafana/);
  for (const command of ['status', 'site status', 'site log']) await cluster.run(`${IN_AGENT} ${command}`);
  await assert.rejects(cluster.run(`${IN_AGENT} nodes add db=10.0.0.5:5432`), /change the Helm values/);
  assert.match(await cluster.run('kubectl exec xylem-root-0 -- xylem doctor'), /xylem-root-0 is running/);

  assert.match(await cluster.run(`${XA} doctor`), /store/);
  for (const command of ['machines ls', 'addresses ls', 'recordings ls', 'export', 'ca status'])
    await cluster.run(`${XA} ${command}`);
  assert.match(await cluster.run(`${XA} audit --user bob`), /grafana/);
  // The cluster's host has no age.
  const backUp = readBlocks('Back up and restore')[0].replace('--recipient age1...', '--unencrypted');
  await cluster.run(`${readBlocks('Run commands')[0]}\n${backUp}`);
  // It fails for lack of a bucket.
  assert.match(await cluster.run(`! ${XA} doctor --production`), /only on its disk.*the latest was taken/s);
}

async function upgradeUnderLoad(cluster) {
  const failures = [];
  const upgraded = new AbortController();
  const repeat = async (attempt) => {
    let count = 0;
    for (; !upgraded.signal.aborted; count++, await delay(50))
      await attempt().catch((error) =>
        failures.push(`${new Date().toISOString()} ${attempt.name}: ${error.cause ?? error}`),
      );
    return count;
  };
  const load = Promise.all([dial, openPublicPort].map(repeat));
  await cluster.run(`helm upgrade xylem deploy/charts/xylem --reuse-values --set image.tag=${NEXT_TAG}`);
  await cluster.awaitRollout('xylem-registry', 'xylem-root');
  await cluster.run(`helm upgrade berlin deploy/charts/xylem-agent --reuse-values --set image.tag=${NEXT_TAG}`);
  await cluster.awaitRollout('berlin');
  upgraded.abort();
  const [dials, connections] = await load;
  console.log(`upgraded under ${dials} dials and ${connections} new TCP connections; ${failures.length} failed`);
  assert.deepEqual(failures, []);
  const images = await cluster.run('kubectl get pods -o jsonpath={.items[*].spec.containers[*].image}');
  assert.deepEqual(new Set(images.split(' ')), new Set([`localhost/xylem:${NEXT_TAG}`]));
}

async function restore(cluster) {
  const commands = `alias xa='${XA}'\n${readBlocks('Back up and restore')[1].replace('age --decrypt -i key.txt', 'cat')}`;
  await cluster.run(`${XA} users disable carol; ${XA} users invite dave`);
  assert.match(await cluster.run(commands), /user\/carol: disabled/);
  await cluster.awaitRollout('xylem-registry');
  assert.doesNotMatch(await cluster.run(`${XA} users ls`), /dave/);
  await eventually('a dial succeeds after a restore', dial, PATIENTLY);

  await cluster.run(`helm uninstall xylem; kubectl delete pvc --selector app.kubernetes.io/instance=xylem
    ${readBlocks('Install the root cluster')[0].trim()} --set registry.maintenance=true`);
  await cluster.assignLoadBalancer('xylem');
  // Without a log, the restore leaves entries undecided, and says so with its status.
  await cluster.run(commands.replace('--force -', '--force --no-replay - && exit 1 || test $? = 69'));
  await cluster.awaitRollout('xylem-registry', 'xylem-root');
  const request = `printf 'GET / HTTP/1.0\\r\\n\\r\\n' | ${XA} connect grafana.berlin:80`;
  assert.match(await eventually('the agents return to new volumes', () => cluster.run(request), PATIENTLY), /hello/);
}

if (isInNamespaces())
  await runScenario({ hosts: { 'root.test': BALANCER_ADDRESS, 'grafana.test': NODE_ADDRESS } }, async (cluster) => {
    createServer((_, response) => response.end('hello')).listen(80, NODE_ADDRESS);
    for (const step of [install, operate, upgradeUnderLoad, restore]) await step(cluster);
  });

test('both charts can be installed, operated, upgraded under load and restored', async (t) => {
  const log = await enterNamespaces(relative(REPOSITORY, import.meta.filename), t.signal);
  t.diagnostic(/^upgraded under .*/m.exec(log)[0]);
});

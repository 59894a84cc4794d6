/** Everyday commands, and requests to the API. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { DISTANT_HOST } from '../distance.ts';
import { retryUntilReady, runCommand } from '../run.ts';
import type { BenchCommand } from '../run.ts';
import { createUserHome, startUp } from '../user-home.ts';
import { HOSTS } from './scene.ts';
import type { Scene } from './scene.ts';
import { lazily } from './trial.ts';
import type { Attempt, PathRow } from './trial.ts';

const FLEET = Array.from({ length: 100 }, (_, index) => `n${index}`);
const PARALLEL = 25;

export function listCommandRows(scene: Scene): readonly PathRow[] {
  // A shell's own start would hide a part of the gap between two quick commands.
  const run =
    (command: BenchCommand, expected: RegExp, { env } = scene.home): Attempt =>
    async (trial) =>
      assert.match(await trial.time(() => runCommand(command, env)), expected);
  const greet = (command: string): Attempt => printWith(scene, `${command} echo hello`, /^hello$/gm, 1);
  const [withSite, peer] = [greet('xylem ssh shell.berlin'), { name: 'ssh', attempt: greet('ssh-peer node') }];
  const version = { name: 'xylem --version', attempt: run(['xylem', '--version'], /\d/) };
  const startBackgroundClient = lazily(async () => {
    const home = await createUserHome(scene.rig, 'with-up', scene.root);
    await startUp(scene.rig, home);
    return home;
  });
  const listWithUp: Attempt = async (trial) => run(['xylem', 'ls'], /shell/, await startBackgroundClient())(trial);
  const rows = [
    { name: 'xylem ls', xylem: run(['xylem', 'ls'], /shell/), peer: version },
    { name: 'xylem ls, with xylem up', xylem: listWithUp, peer: version, warmsUp: true },
    {
      name: 'xylem ssh NODE: a command',
      xylem: greet('xylem ssh shell'),
      peer: { name: 'xylem ssh NODE.SITE', attempt: withSite },
    },
    { name: 'xylem ssh NODE.SITE: a command', xylem: withSite, peer },
    { name: 'ssh NODE.SITE: a command', xylem: greet('ssh shell.berlin'), peer },
    { name: 'gateway: a command', xylem: greet('ssh-peer gateway'), peer },
    buildApiRow(scene, 'machines', /"leaf":"site1","agent"/g),
    buildApiRow(scene, 'users', /"user1"/g),
  ];
  return [...rows.map((row) => ({ ...row, grows: true })), buildExecRow(scene)];
}

/** Times a script whose output must match a pattern `count` times. */
export function printWith(scene: Scene, script: string, pattern: RegExp, count: number): Attempt {
  return async (trial) => {
    const output = await trial.time((signal) => scene.shell(script, signal));
    assert.equal(output.match(pattern)?.length, count, `unexpected output: ${output.slice(0, 500)}`);
  };
}

function buildApiRow(scene: Scene, list: string, entry: RegExp): PathRow {
  const curl = scene.curlApi(`/v1/${list}`);
  const save = lazily(async () => writeFileSync(`${scene.www}/${list}.json`, await scene.shell(curl)));
  const attempt: Attempt = async (trial) => {
    await save();
    const url = `https://${DISTANT_HOST}:${await scene.nginxPort()}/${list}.json`;
    await printWith(scene, `curl -fsSk -H 'Host: ${HOSTS.static}' ${url}`, entry, 1)(trial);
  };
  const peer = { name: 'the same JSON from nginx', attempt };
  return { name: `API: GET /v1/${list}`, xylem: printWith(scene, curl, entry, 1), peer };
}

function buildExecRow(scene: Scene): PathRow {
  const start = lazily(async () => {
    const nodes = FLEET.map((name) => ({ name, ports: [{ port: 22, address: scene.sshd.address }] }));
    const agent = await scene.startSite('fleet', { nodes });
    await scene.trustAuthorities(FLEET.map((node) => `${node}.fleet`));
    await retryUntilReady([agent], () => scene.shell('xylem ssh n0.fleet true'));
  });
  const greet = (command: string): Attempt => printWith(scene, `${command} echo hello`, /hello$/gm, FLEET.length);
  return {
    name: `xylem exec: ${FLEET.length} nodes`,
    xylem: (trial) => start().then(() => greet(`xylem exec --site fleet --parallel ${PARALLEL} --`)(trial)),
    peer: { name: 'parallel ssh', attempt: greet(`seq ${FLEET.length} | xargs -P ${PARALLEL} -I{} ssh-peer node`) },
  };
}

/** Logins to two deployments, with running commands and with the files of an earlier release. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, before, beforeEach, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { freeAddress } from '@xylem/testkit';
import { startTwoDeployments } from '@xylem/e2e-kit/laptop';
import type { Laptop, NamedDeployment, TwoDeployments } from '@xylem/e2e-kit/laptop';
import { startStandInNameHelper } from '@xylem/e2e-kit/stand-in-names';

const SECOND = '127-0-0-1';
const closers: (() => Promise<unknown>)[] = [];
let world: TwoDeployments;
let first: NamedDeployment;
let second: NamedDeployment;
let laptop: Laptop;

before(async () => {
  world = await startTwoDeployments((close) => closers.push(close));
  ({ first, second } = world);
});
beforeEach(() => void (laptop = world.newLaptop()));
after(() => Promise.all(closers.map((close) => close())));

const reached = async (flags = ''): Promise<string | undefined> =>
  /first|second/.exec(await laptop.run(`xylem ls ${flags}`))?.[0];
/** Returns the deployment that the documented files reach on another machine. */
const exposed = (): Promise<string | undefined> =>
  laptop
    .run(
      'd=$(mktemp -d -p .); cd ~/.config/xylem; cp -L *.pem client.yaml ~/$d; XDG_CONFIG_HOME=~/$d xylem ls --identity-dir ~/$d',
    )
    .then((out) => /first|second/.exec(out)?.[0]);
const echo = (port: number): Promise<string> => text(connect(port, '127.0.0.1').end('hello'));
const freePort = async (): Promise<number> => Number((await freeAddress()).split(':')[1]);

test('xylem up, names and running forwards keep their deployment through both moves', async (t) => {
  const [saved, foreground] = [await freePort(), await freePort()];
  const helper = await startStandInNameHelper(join(laptop.home, 'names'));
  const env = Object.entries(helper.env).map(([name, value]) => `${name}=${value}`);
  t.after(() => laptop.run('xylem down').finally(() => helper.close()));
  await laptop.run(`${first.login}; ${env.join(' ')} xylem up; xylem forward --save ${saved}:first.berlin:7`);
  const forward = laptop.start(`exec xylem forward ${foreground}:first.berlin:7`);
  t.after(() => forward.kill());
  await Promise.race([once(forward.stdout, 'data'), once(forward.stderr, 'data')]);
  const open = connect(saved, '127.0.0.1');
  await once(
    open.setEncoding('utf8').on('connect', () => open.write('.')),
    'data',
  );

  // The new login revokes nothing, but the logout ends the one that the commands started with.
  const renew = `xylem logout --profile default; ${first.login} --profile default`;
  for (const script of [second.login, first.login, `${second.login}; ${renew}`]) {
    await laptop.run(script);
    // A running command reads its credentials again every two seconds.
    await sleep(2_500);
    assert.deepEqual([await echo(saved), await echo(foreground)], ['hello', 'hello'], script);
    assert.equal(await text((await helper.dial('first.berlin.xylem.internal', 7)).end('hello')), 'hello');
    if (script === first.login) assert.equal(await text(open.end('still open')), 'still open');
  }
  assert.equal(await exposed(), 'second');
});

test('a failed or named login leaves the files, and a renewal and a logout reach them', async () => {
  await laptop.run(`${first.login}; echo 'timeoutMs: 23456' >> .config/xylem/client.yaml`);
  assert.equal((await laptop.attempt(`${second.login} --user nobody`)).status, 77);
  assert.equal(await exposed(), 'first');
  await laptop.run(`${second.login}; ${first.login} --profile default`);
  assert.deepEqual([await exposed(), await reached('--identity-dir .config/xylem')], ['second', 'second']);
  assert.match(laptop.read('client.yaml'), /timeoutMs: 23456/);
  const token = laptop.read('access-token');
  await laptop.run(`${second.login} --profile ${SECOND}`);
  assert.notEqual(laptop.read('access-token'), token);
  assert.equal(laptop.read('access-token').trim(), await laptop.run('xylem login --print-token'));
  await laptop.run('xylem logout');
  assert.equal(await laptop.run('find .config -name "*key.pem" -o -name access-token | grep -v .default || true'), '');
  assert.equal(await reached('--profile default'), 'first');
});

test('concurrent first logins to two deployments both stay', async () => {
  // Both have chosen a profile by the time that they read the password.
  const slowly = ({ login }: NamedDeployment): string => `(sleep 20; cat password) | ${login} --password-file -`;
  await Promise.all([laptop.run(slowly(first)), laptop.run(slowly(second))]);
  const both = [await reached('--profile default'), await reached(`--profile ${SECOND}`)];
  assert.deepEqual(new Set(both), new Set(['first', 'second']));
  assert.equal(await exposed(), await reached());
});

test("a second deployment's context also gets the plain name while that is free", async () => {
  await laptop.run(`${first.login}; ${second.login}; xylem kubeconfig berlin`);
  assert.equal(await laptop.kubectl('xylem-berlin'), 'second');
  await laptop.run('xylem kubeconfig berlin --remove');
  assert.equal(await laptop.run('kubectl config get-contexts -o name'), '');
  await laptop.run('xylem kubeconfig berlin; xylem kubeconfig berlin --profile default');
  assert.match((await laptop.attempt('xylem kubeconfig berlin')).err, /xylem-berlin belongs to another login/);
  assert.equal(await laptop.kubectl('xylem-berlin'), 'first');
});

test('what 0.4 wrote keeps its deployment after a login, and after a rollback to 0.8', async () => {
  const check = async (): Promise<void> => {
    assert.equal(await laptop.ssh('web.berlin.xylem.internal'), 'first');
    assert.equal(await laptop.ssh(`web.berlin.xylem-${SECOND}.internal`), 'second');
    assert.equal(await laptop.kubectl('xylem-berlin'), 'first');
    assert.equal(await laptop.kubectl(`xylem-berlin.${SECOND}`), 'second');
  };
  await laptop.install('0.4');
  for (const { login } of [first, second])
    await laptop.run(`${login}; xylem kubeconfig berlin; xylem ssh-config >> .ssh/config`);
  await laptop.install('current');
  await laptop.run('xylem login --password-file password');
  assert.equal(await exposed(), 'second');
  await check();
  await laptop.run('xylem kubeconfig berlin --profile default; xylem kubeconfig berlin');
  await laptop.run(': > .ssh/config; xylem ssh-config --install; xylem profiles use default');
  await laptop.install('0.8');
  await check();
});

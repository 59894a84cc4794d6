import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { appendFileSync, globSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { createWorkstation } from './workstation.ts';

test('xylem ssh reuses its plan', async (suite) => {
  const { run, home, root, deployment, close } = await createWorkstation();
  suite.after(close);
  // The node is this machine, so the remote command can tell whether its ssh has the option that `markPlans` adds.
  const marker = `SendEnv=${randomUUID()}`;
  writeFileSync(join(home, 'way'), `pgrep -f ${marker} >/dev/null && echo saved || echo planned\n`);
  const markPlans = async (script = 'xylem ssh web.berlin true'): Promise<void> => {
    await run(`rm -rf .config/xylem/background/ssh-plans; ${script}`);
    for (const file of globSync(join(home, '.config/xylem/background/ssh-plans/*')))
      appendFileSync(file, `\0${marker}`);
  };
  await run('xylem ssh web.berlin true');

  for (const [command, expected] of [
    ['xylem ssh web.berlin', 'saved'],
    ['xylem --profile default ssh -T root@db.berlin', 'saved'],
    ['xylem ssh web.berlin.xylem.internal', 'saved'],
    ['XYLEM_NO_RESIDENT=1 xylem ssh web.berlin', 'saved'],
    ['xylem ssh web', 'saved'],
    [`xylem --root ${root} ssh web.berlin`, 'planned'],
    ['xylem --identity-dir .config/xylem ssh web.berlin', 'planned'],
    ['xylem ssh -S none web.berlin', 'planned'],
  ])
    await suite.test(`${command.replace(root, 'ROOT')} is ${expected} the second time`, async () => {
      await markPlans(`${command} true`);
      assert.equal(await run(`${command} sh ~/way`), expected);
    });

  await suite.test('a saved plan starts no further xylem, and keeps the output and the exit status', async () => {
    await markPlans();
    const script = `: >calls; echo in | xylem ssh web.berlin "sh $PWD/way; cat; exit 7"; echo $?; wc -l <calls`;
    assert.equal(await run(script), 'saved\nin\n7\n1');
  });

  await suite.test('xylem scp uses a saved plan', async () => {
    await markPlans('xylem scp -O way web.berlin:$PWD/copy');
    assert.equal(
      await run(`xylem scp -O -T 'web.berlin:$(cd ${home}; sh way >seen; echo $PWD/way)' copy; cat seen`),
      'saved',
    );
  });

  for (const [name, command, expected] of [
    ['a refused connection', 'xylem ssh broken.berlin', /^xylem: broken\.berlin:22 refused the connection[^\n]*\n255$/],
    [
      'a rejected login',
      'xylem ssh -o PubkeyAuthentication=no db.berlin',
      /xylem: db\.berlin rejected the login as root.*\n255$/,
    ],
    ['a missing second factor', 'xylem ssh -o BatchMode=yes vault.berlin', /second factor.*\n255$/],
  ])
    await suite.test(`${name} is reported in the same way`, async () => {
      const script = `${command} true; echo $?`;
      const first = await run(script);
      assert.match(first, expected);
      assert.equal(await run(script), first);
    });

  await suite.test("the user's Match exec commands run as often with a saved plan as without", async () => {
    await run(`cp .ssh/config kept; echo 'Match host web.berlin exec "echo >>matches"' >>.ssh/config`);
    await markPlans();
    assert.equal(
      await run('wc -l <matches; xylem ssh web.berlin sh ~/way; wc -l <matches; cp kept .ssh/config'),
      '2\nsaved\n4',
    );
  });

  await suite.test("a delegated login does not get the user's plan", async () => {
    await markPlans();
    assert.match(await run('xylem delegate root@web.berlin -- xylem ssh web.berlin sh ~/way'), /planned$/);
  });

  await suite.test("root does not use another account's plan", async () => {
    await markPlans();
    assert.equal(
      await run('chown other .config/xylem; xylem ssh web.berlin sh ~/way; chown root .config/xylem'),
      'planned',
    );
  });

  await suite.test("another user's login and a logout take effect at once", async () => {
    await deployment.administer('users', 'add', 'bob', '--password-file', `${deployment.userDir}.password`);
    await markPlans('xylem ssh root@web.berlin true');
    const script = 'xylem ssh root@web.berlin true; echo $?';
    assert.match(await run(`log-in --user bob; ${script}`), /as nobody, not as root.*\n77$/);
    await markPlans('log-in; xylem ssh root@web.berlin true');
    assert.match(await run(`xylem logout >/dev/null 2>&1; ${script}`), /not logged in.*\n77$/);
  });
});

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { findRelease, shippedReleaseCommand } from '@xylem/testkit';
import { xylemCommand } from '@xylem/harness';
import { createWorkstation } from './workstation.ts';

const CARRIER = `sh -c 'exec ssh web.berlin ps -o args= --ppid $$'`;

test('ssh on a workstation', async (suite) => {
  const { run, deployment, close } = await createWorkstation();
  suite.after(close);

  await suite.test("the resident process keeps none of its first caller's descriptors", async () => {
    assert.equal(await run('(flock 200; xylem ssh web.berlin true) 200>lock; flock -n lock echo free'), 'free');
  });

  await suite.test("the resident process does not inherit its first caller's limits", async () => {
    const script = `xylem down >/dev/null; (ulimit -t 100; ssh web.berlin echo limited); ssh web.berlin true
      grep 'cpu time' /proc/$(residentPid)/limits`;
    assert.match(await run(script), /^limited\nMax cpu time +unlimited/);
  });

  await suite.test('another configuration directory does not get the login', async () => {
    assert.match(
      await run('XDG_CONFIG_HOME=$PWD/bot ssh web.berlin.xylem.internal true; echo $?'),
      /not logged in.*255$/s,
    );
  });

  await suite.test('the resident process and the certificate do not wait for the lookup of a short name', async () => {
    // Only the cache has this site, so the lookup fails.
    const script = `xylem down >/dev/null; cd .config/xylem; rm -f background/ssh; echo web.oslo >>nodes
      (flock 200; xylem ssh oslo true 2>/dev/null) 200>~/held; await background/ssh && flock -n ~/held ls ssh/web.oslo*-cert.pub`;
    assert.equal(await run(script), 'ssh/web.oslo:22-cert.pub');
  });

  await suite.test('Ansible shows a refusal', async () => {
    const script = 'LC_ALL=C.UTF-8 ansible all -T 60 -i broken.berlin, -m raw -a true >out 2>&1; cat out';
    assert.match(await run(script), /xylem: broken\.berlin:22 refused the connection/);
  });

  await suite.test('xylem forward survives a hangup under nohup', async () => {
    const script = `nohup xylem forward $PWD/socket:web.berlin:22 >/dev/null 2>&1 & await socket; sleep 1
      kill -HUP $!; sleep 1; test -S socket && echo listening; kill $!`;
    assert.equal(await run(script), 'listening');
  });

  await suite.test(
    "root can use another account's configuration, and that account cannot read root's login",
    async () => {
      const asRoot = `chown other .config/xylem/ssh-client/config; HOME=/missing ssh -F .ssh/config direct echo reached
      chown root .config/xylem/ssh-client/config`;
      assert.equal(await run(asRoot), 'reached');
      const unreadable = `mkdir -p closed/xylem; chmod 0 closed/xylem
      XDG_CONFIG_HOME=$PWD/closed setpriv --bounding-set -dac_override,-dac_read_search xylem ls`;
      assert.match(await run(unreadable), /cannot read the login in \S+: permission denied/);
    },
  );

  await suite.test("a saved forward does not use the lanes of the profile's previous user", async (t) => {
    await deployment.administer('users', 'add', 'bob', '--password-file', `${deployment.userDir}.password`);
    t.after(() => run('xylem down; log-in'));
    // The refused dial leaves an idle lane.
    const script = `{ for node in broken web; do xylem forward --save $PWD/$node:$node.berlin:22; done; xylem up
      nc -NU broken; log-in --user bob; xylem status; } >/dev/null 2>&1; nc -NU web | head -c 7`;
    assert.equal(await run(script), 'SSH-2.0');
  });

  await suite.test('an upgrade replaces the resident process, and a logout ends it', async () => {
    const exits = 'timeout 60 sh -c "while [ -e /proc/$pid/fd/0 ]; do sleep 0.1; done"; echo $?';
    const script = `xylem down >/dev/null; cp bin/xylem current; cp ${xylemCommand()[0]} bin/xylem; xylem ssh-config --install >/dev/null
      ssh web.berlin "touch $PWD/began; until [ -e $PWD/go ]; do sleep 0.1; done; echo finished" & await began; pid=$(residentPid)
      cp bin/xylem next; mv next bin/xylem; ssh web.berlin echo upgraded; touch go; wait; ${exits}
      ssh web.berlin true; pid=$(residentPid); xylem logout >/dev/null 2>&1; ${exits}; mv current bin/xylem; log-in`;
    assert.equal(await run(script), 'upgraded\nfinished\n0\n0');
  });

  for (const release of ['0.4', '0.6', '0.8'].map((name) => findRelease(name)))
    await suite.test(`the entries of ${release.name} work after an upgrade`, async () => {
      const old = `printf '#!/bin/sh\\nexec ${(await shippedReleaseCommand(release)).join(' ')} "$@"\\n' >bin/xylem`;
      await run(`xylem down; xylem ssh-config --uninstall; cp bin/xylem current; ${old}
        xylem ssh-config --install; xylem ssh-config >printed; cp current bin/xylem`);
      assert.match(await run(CARRIER), /^\/bin\/sh \S+\/ssh\.sh /);
      const both = 'ssh web.berlin echo installed; ssh -F printed web.berlin echo printed';
      assert.equal(await run(both), 'installed\nprinted');
      if (release.name === '0.8') assert.equal(await run(`${old}; ${both}`), 'installed\nprinted', 'after a rollback');
      await run('cp current bin/xylem');
    });
});

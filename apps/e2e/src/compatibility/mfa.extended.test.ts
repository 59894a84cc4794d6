/**
 * Tests that releases without second-factor support refuse access that requires a second factor, and keep serving
 * everything else.
 */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { xylemCommand } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { findRelease, shippedReleaseCommand } from '@xylem/testkit';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';

const POLICY = `rules:
  - { name: all, allow: [everyone], leaves: ['*'], nodes: ['*'] }
  - { name: sensitive, allow: [everyone], leaves: ['*'], nodes: [db], mfa: 10m }
`;

const release = findRelease('0.2');

test(`${release.name} refuses dials and logins that need a second factor`, async (t) => {
  const [released, current] = [await shippedReleaseCommand(release), xylemCommand()];
  const keys = {};
  const deployment = await JoinedDeployment.create({
    certificateTtlMs: 3_600_000,
    policy: POLICY,
    registry: { keys, env: {} },
  });
  t.after(() => deployment.close());
  const registry = await deployment.startRegistry();
  const { public: newProxy } = (await deployment.startProxy('new')).addresses;
  deployment.program = released;
  const { public: oldProxy } = (await deployment.startProxy('old')).addresses;
  await deployment.joinAgent('berlin', 'a1', newProxy);
  await deployment.startAgent('berlin', 'a1', newProxy, {
    nodes: [{ name: 'db', port: 7, address: deployment.echoAddress }],
  });
  await deployment.recorder.until(
    'both claims',
    () => deployment.recorder.events(EVENT.claimRecorded, 'berlin/a1')[1],
    60_000,
  );
  // The current client needs a sealed lane, which these services lack, so the released one connects.
  const own = ['--identity-dir', deployment.userDir];
  for (const root of [newProxy, oldProxy]) {
    assert.equal((await deployment.xylem(['connect', 'echo.berlin:7', '--root', root, ...own], 'hi')).out, 'hi');
    assert.match(
      (await deployment.xylem(['connect', 'db.berlin:7', '--root', root, ...own], 'hi')).err,
      /rule sensitive of the policy denies/,
    );
  }

  deployment.program = current;
  const file = join(deployment.directory, 'required.yaml');
  writeFileSync(file, `requireMfa: [tester]\n${POLICY}`);
  await deployment.administer('policy', 'set', file);
  const login = ['login', '--password-file', join(deployment.directory, 'tester.password'), ...own];
  deployment.program = released;
  assert.match((await deployment.xylem(login)).err, /needs a second factor.*upgrade/);
  // The registry updates the stored password record half a second after the change, so wait for that write.
  await new Promise((resolve) => setTimeout(resolve, 2_000));
  await registry.stop(60_000);
  // The older registry would refuse to start with this policy file.
  Object.assign(keys, { policy: undefined });
  await deployment.startRegistry();
  await deployment.administer('users', 'add', 'tester', '--replace', '--group', 'rewritten');
  const refused = await deployment.xylem(login);
  assert.equal(refused.status, 77, refused.err);
  assert.match(refused.err, /password/);
});

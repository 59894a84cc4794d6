/** A script rebuilds the only machine of a site whose SSH server was set up by hand. */
import assert from 'node:assert/strict';
import { rmSync, writeFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { startSshd } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';

const ME = userInfo().username;
const POLICY = `rules: [{ name: shell, allow: [bob], sites: ['*'], nodes: [web], logins: [${ME}] }]\n`;

test('an SSH server accepts logins after machines rm and join, but not after sites rm or a rename', async (t) => {
  const deployment = await JoinedDeployment.create({ certificateTtlMs: 3_600_000, policy: POLICY });
  t.after(() => deployment.close());
  const sshd = await startSshd();
  t.after(() => sshd.dispose());
  await deployment.startRegistry();
  const { public: root } = (await deployment.startProxy('p1')).addresses;
  const [home, password] = [join(deployment.directory, 'bob'), join(deployment.directory, 'password')];
  writeFileSync(password, 'a long password\n', { mode: 0o600 });
  const { out } = await deployment.administer('users', 'add', 'bob', '--password-file', password);
  const where = ['--root', root, '--pin', /sha256:[0-9a-f]{64}/.exec(out)?.[0] ?? '', '--identity-dir', home];
  const login = await deployment.xylem(['login', '--user', 'bob', '--password-file', password, ...where]);
  assert.equal(login.status, 0, login.err);

  const xylem = (...args: string[]) => deployment.xylem(['--config', join(home, 'client.yaml'), ...args]);
  const trust = async () =>
    writeFileSync(join(sshd.directory, 'authorities'), (await xylem('ssh-authority', 'web.berlin')).out);
  let agent;
  const build = async () => {
    agent?.kill('SIGKILL');
    await agent?.exited;
    rmSync(deployment.agentDirectory('berlin', 'a1'), { recursive: true, force: true });
    await deployment.joinAgent('berlin', 'a1', root, await deployment.token('--site', 'berlin', '--name', 'a1'));
    agent = await deployment.startAgent('berlin', 'a1', root, {
      nodes: [{ name: 'web', port: 22, address: sshd.address }],
    });
  };
  const logIn = async () => {
    // A saved certificate would hide a change of the keys.
    rmSync(join(home, 'ssh'), { recursive: true, force: true });
    const result = await xylem('ssh', '-o', 'BatchMode=yes', `${ME}@web.berlin`, 'echo accepted');
    return result.out + result.err;
  };
  const answer = async () => (await eventually(logIn, /accepted|Permission denied/))[0];

  await build();
  await trust();
  assert.equal(await answer(), 'accepted');
  const removal = await deployment.administer('machines', 'rm', 'berlin/a1', '--yes');
  assert.match(removal.err, /to end them now: xylem machines rm berlin$/m);
  await build();
  assert.equal(await answer(), 'accepted');

  await deployment.administer('machines', 'rm', 'berlin/a1', '--yes');
  await deployment.administer('sites', 'rm', 'berlin', '--yes');
  await build();
  assert.equal(await answer(), 'Permission denied');

  await trust();
  assert.equal(await answer(), 'accepted');
  const rename = await deployment.administer('machines', 'rename', 'berlin/a1', 'munich/a1');
  await deployment.joinAgent('munich', 'a1', root, rename.out.trim());
  await deployment.administer('machines', 'rm', 'berlin/a1', '--yes');
  await build();
  assert.equal(await answer(), 'Permission denied');
});

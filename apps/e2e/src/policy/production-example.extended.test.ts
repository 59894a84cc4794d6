/** Follows docs/operate/production.md with the files in deploy/production. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { promisify } from 'node:util';
import { childEnvironment, REPOSITORY } from '@xylem/harness';
import { freeAddress, LocalWorkloadIssuer, S3Mock } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { parse } from 'yaml';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { onTerminal } from '@xylem/e2e-kit/pseudo-terminal';
import { computeTotp } from '@xylem/e2e-kit/totp';

const WORKFLOW = '.github/workflows/apply.yml';
const TRIAL_POLICY = "admins: [tester]\nrules: [{ name: team, allow: [everyone], sites: ['*'], nodes: ['*'] }]\n";

describe('from trial to production', () => {
  const proxyKeys = {};
  let deployment, issuer, bucket, root, pin, firstProxy, web;

  const path = (...names) => join(deployment.directory, ...names);
  const edit = (file, from, to) => writeFileSync(path(file), readFileSync(path(file), 'utf8').replace(from, to));
  const admin = (...args) => deployment.xylem([...args, ...deployment.adminFlags]);
  const as = (user, ...args) => deployment.xylem([...args, '--root', root, '--identity-dir', path(user)]);

  const prints = (pattern) => (result) => pattern.test(result.out + result.err);

  async function logIn(user) {
    const secret = ['--password-file', path('tester.password')];
    await deployment.administer('users', 'set', user, ...secret);
    const login = ['login', '--user', user, ...secret, '--root', root, '--pin', pin, '--identity-dir', path(user)];
    const enrol = [/key in the app: (\w+)[^]*app: $/, ([, key]) => `${computeTotp(key)}\n`];
    await onTerminal([...deployment.program, ...login], deployment.directory, enrol);
  }

  before(async () => {
    [issuer, bucket, root] = await Promise.all([LocalWorkloadIssuer.start(), S3Mock.start(), freeAddress()]);
    const options = { certificateTtlMs: 3_600_000, policy: TRIAL_POLICY, isAudited: true, proxyKeys };
    deployment = await JoinedDeployment.create({ ...options, registry: { keys: { root }, env: {} } });
    await deployment.startRegistry();
    firstProxy = await deployment.startProxy('p1', root);
    const token = () => deployment.token('--site', 'berlin', '--label', 'env=prod');
    for (const agent of ['a1', 'a2']) await deployment.joinAgent('berlin', agent, root, await token());
    await deployment.startAgent('berlin', 'a1', root);
    web = await deployment.startAgent('berlin', 'a2', root, {
      nodes: [{ name: 'web', port: 22, address: deployment.echoAddress }],
    });
    [pin] = /sha256:\w+/.exec((await admin('export')).out);
    cpSync(join(REPOSITORY, 'deploy/production'), path('access'), { recursive: true });
    for (const file of ['deployment.yaml', WORKFLOW]) edit(`access/${file}`, 'root.example:7200', root);
    edit('access/ci.yaml', /https:.*/, issuer.url);
    edit('access/ci.yaml', 'REPOSITORY_ID', '42');
    edit('access/users.yaml', 'alice', 'tester');
  });
  after(async () => {
    await deployment?.close();
    issuer?.close();
    bucket?.close();
  });

  test('doctor lists what a trial lacks', async () => {
    const { status, out, err } = await as('tester', 'doctor', '--production');
    const expected = [
      'fail  administrators',
      'fail  wildcards',
      'warn  recording',
      'fail  retention at p1',
      'fail  backup',
      'warn  root proxies',
    ];
    assert.deepEqual([status, out.match(/^[^:\n]+/gm)], [1, expected], out + err);
  });

  test('the example applies, with a summary that fits a terminal', async () => {
    const { out, err } = await deployment.administer('apply', path('access'));
    assert.doesNotMatch(err, /can approve/);
    assert.ok(
      out
        .slice(out.indexOf('Access changes:'))
        .split('\n')
        .every(({ length }) => length <= 100),
      out,
    );
    for (const user of ['tester', 'bob', 'carol']) await logIn(user);
    assert.deepEqual((await admin('users', 'ls')).out.match(/^\S+(?=.*none \(required\))/gm), ['dave']);
  });

  test('a change of users that leaves a single approver gets a warning', async () => {
    cpSync(path('access'), path('one-lead'), { recursive: true });
    edit('one-lead/users.yaml', /.*dave.*\n/, '');
    const { err } = await admin('diff', path('one-lead'));
    assert.match(err, /^warning: rule production-root: no other user can approve the requests of tester; add an/m);
  });

  test('root is visible from the list to the approval', async () => {
    await eventually(
      () => as('bob', 'ls', '--requestable'),
      prints(/^web\.berlin +22 +root +env=prod +production-root +4h$/m),
    );
    const check = () => admin('policy', 'check', 'bob', 'root@web');
    assert.equal(
      (await eventually(check, prints(/root requires an approved request under rule production-root/))).status,
      77,
    );
    const { out } = await as('bob', 'access', 'request', 'web', '--for', '1h', '--reason', 'disk full', '--no-wait');
    assert.match((await as('tester', 'access', 'ls')).out, /pending +bob +web\.berlin as root /);
    const waiting = '1 access request is waiting for your approval; run: xylem access ls';
    for (const command of ['ls', 'status']) {
      const shown = await eventually(
        () => as('tester', command),
        ({ err }) => err.includes(waiting),
      );
      assert.doesNotMatch(shown.out, /approval/);
    }
    const approved = await as('tester', 'access', 'approve', /^request (\w{4})/.exec(out)[1]);
    assert.match(approved.out, /for web\.berlin as root was approved/, approved.err);
    assert.equal((await check()).status, 0);
  });

  test('a label that would end recording is shown first, and can be declined', async () => {
    const relabel = ['machines', 'label', 'berlin', 'env=staging'];
    const { err } = await admin(...relabel, '--dry-run');
    assert.match(err, /^Access changes:\n.*\n +the record rule recorded no longer applies\n[^]*is managed in files/);
    const command = [...deployment.program, ...relabel, ...deployment.adminFlags];
    assert.match(await onTerminal(command, deployment.directory, [/change the labels\?/, () => 'no\n']), /cancelled/);
    assert.match((await admin('labels', 'ls')).out, /env=prod/);
    assert.match((await admin('machines', 'label', 'berlin', 'rack=7', '--dry-run')).err, /^No access changes\.$/m);
  });

  test('an auditor sees which nodes are not theirs to use', async () => {
    const { out, err } = await as('carol', 'api', '/v1/machines');
    assert.match(out, /"isInaccessible": ?true/, out + err);
  });

  test('a dead machine in a site with another is offline, not unknown', async () => {
    web.kill('SIGKILL');
    await eventually(() => as('carol', 'machines', 'ls'), prints(/^berlin\/a1 +online[^]*^berlin\/a2 +offline/m));
    const dial = () => as('bob', 'connect', 'web.berlin:22');
    assert.equal((await eventually(dial, prints(/its machine berlin\/a2 is offline/))).status, 69);
    assert.equal((await as('bob', 'connect', 'other.berlin:22')).status, 68);
  });

  test('a machine that died with its root proxy is offline too', async () => {
    const nodes = [{ name: 'mail', port: 22, address: deployment.echoAddress }];
    const mail = await deployment.startAgent('berlin', 'a2', root, { nodes });
    await eventually(() => as('carol', 'sites', 'ls'), prints(/a2 +online .*mail/));
    for (const each of [firstProxy.service, mail]) each.kill('SIGKILL');
    firstProxy = await deployment.startProxy('p1', root);
    await eventually(() => as('carol', 'sites', 'ls'), prints(/a1 +online.*\nberlin +a2 +offline/));
    const dial = () => as('bob', 'connect', 'mail.berlin:22');
    assert.equal((await eventually(dial, prints(/its machine berlin\/a2 is offline/))).status, 69);
  });

  test('the CI job removes a user who was deleted from git', async () => {
    edit('access/users.yaml', /.*bob.*\n/, '');
    issuer.jobClaims = { workflow_ref: `acme/access/${WORKFLOW}@refs/heads/main`, repository_id: '42' };
    const { steps } = parse(readFileSync(path('access', WORKFLOW), 'utf8')).jobs.apply;
    const script = steps.flatMap(({ run }) => run?.replace(/^xylem/, '"$@"') ?? []).join('\n');
    mkdirSync(path('runner'));
    const env = { ...childEnvironment(), ...issuer.githubEnvironment, HOME: path('runner'), PIN: pin };
    const { stdout } = await promisify(execFile)('sh', ['-ec', script, 'sh', ...deployment.program], {
      cwd: path('access'),
      env,
    });
    assert.match(stdout, /^- User bob$[^]*^1 removed$/m);
    await eventually(() => as('bob', 'ls'), prints(/revoked|removed/));
  });

  test('doctor is clean with a bucket, a backup and a second root proxy', async () => {
    writeFileSync(path('s3'), '[default]\naws_access_key_id = test-key\naws_secret_access_key = test-secret\n', {
      mode: 0o600,
    });
    const { endpoint, bucket: name } = bucket.options;
    proxyKeys.storage = { endpoint, bucket: name, credentialsFile: path('s3') };
    await firstProxy.service.stop(10_000);
    await deployment.startProxy('p1', root);
    await deployment.startProxy('p2');
    await deployment.administer('backup', '--unencrypted', path('backup'));
    assert.equal(
      (
        await eventually(
          () => as('carol', 'doctor', '--production'),
          prints(/^(?:ok .*\n){7}warn +agent berlin\/a2: OFFLINE.*\n$/),
        )
      ).status,
      0,
    );
  });
});

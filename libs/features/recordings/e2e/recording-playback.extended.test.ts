/** Reads real recordings with the CLI and the web UI, from two root proxies and a bucket. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, statSync, writeFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { EVENT } from '@xylem/service';
import { S3Mock, startSshd } from '@xylem/testkit';
import type { SshdProcess } from '@xylem/testkit';
import { eventually } from '@xylem/testkit/eventually';
import { generateIdentity, identityToRecipient } from 'age-encryption';
import type { Browser, Page } from 'playwright-core';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { countRenewals } from '@xylem/e2e-kit/berlin-cluster';
import { assertAccessible, openPage } from '@xylem/e2e-kit/pages';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import type { JoinedProxy } from '@xylem/e2e-kit/joined-deployment';
import { runToCompletion } from '@xylem/e2e-kit/running-demo';

const ME = userInfo().username;
const POLICY = `admins: [tester]
rules:
  - { name: work, allow: [everyone], sites: [berlin], nodes: [web], logins: [${ME}] }
  - { name: recorded, record: [everyone], sites: [berlin], nodes: [web], channels: [terminal, command, files] }
`;
const CONTROLS = /[\u0000-\u0009\u000b-\u001f\u007f-\u009f]/;

describe('reading recordings', () => {
  let deployment: JoinedDeployment;
  let sshd: SshdProcess;
  let bucket: S3Mock;
  let browser: Browser | undefined;
  let page: Page;
  let proxies: JoinedProxy[];
  const pageProblems: string[] = [];

  const pathOf = (...names: string[]) => join(deployment.directory, ...names);
  /** The sessions of bob pass through p1, and tester reads them at p2. */
  const flagsOf = (user: string) => [
    '--config',
    pathOf(user, 'client.yaml'),
    ...(user === 'bob' ? proxies : proxies.toReversed()).flatMap(({ addresses }) => ['--root', addresses.public]),
  ];
  const as = (user: string, ...args: string[]) => deployment.xylem([...flagsOf(user), ...args]);
  const recordings = (...args: string[]) => as('tester', 'recordings', ...args);

  const find = (text: string, state = 'ended', ...flags: string[]) =>
    eventually(async () => {
      const [found] = JSON.parse((await recordings('search', '--json', ...flags, text)).out);
      return found?.state === state && found;
    });

  async function signIn(): Promise<void> {
    page = await openPage((browser ??= await openBrowser()), pageProblems);
    await page.goto(`http://${proxies[1].addresses.public}`);
    await page.getByLabel('Name').fill('tester');
    await page.getByLabel('Password').fill('a long password');
    await page.keyboard.press('Enter');
    await page.getByRole('link', { name: 'Activity' }).waitFor();
  }

  async function show(id: string, verdict: string): Promise<void> {
    await page.goto(`http://${proxies[1].addresses.public}/recordings/${id}`);
    await page.getByRole('region', { name: 'Verification' }).getByText(verdict, { exact: true }).waitFor();
    await assertAccessible(page, `a recording that is ${verdict}`);
  }

  before(async () => {
    [sshd, bucket] = await Promise.all([startSshd(), S3Mock.start()]);
    const credentialsFile = join(sshd.directory, 'bucket-credentials');
    const keys = '[default]\naws_access_key_id = test-key\naws_secret_access_key = test-secret\n';
    writeFileSync(credentialsFile, keys, { mode: 0o600 });
    const storage = { endpoint: bucket.options.endpoint, bucket: 'xylem', credentialsFile, uploadIntervalMs: 200 };
    const options = { certificateTtlMs: 3_600_000, policy: POLICY, isAudited: true, proxyKeys: { storage } };
    deployment = await JoinedDeployment.create(options);
    await deployment.startRegistry();
    proxies = [await deployment.startProxy('p1'), await deployment.startProxy('p2')];
    const root = proxies[1].addresses.public;
    await deployment.joinAgent('berlin', 'a1', root);
    await deployment.startAgent('berlin', 'a1', root, { nodes: [{ name: 'web', port: 22, address: sshd.address }] });
    const claimed = () => deployment.recorder.events(EVENT.claimRecorded, 'berlin/a1').length > 1 || undefined;
    await deployment.recorder.until('both root proxies are claimed', claimed, 60_000);
    const password = ['--password-file', pathOf('tester.password')];
    const { out } = await deployment.administer('users', 'add', 'bob', ...password);
    const where = ['--root', root, '--pin', /sha256:[0-9a-f]{64}/.exec(out)?.[0] ?? ''];
    const login = await deployment.xylem([
      'login',
      '--user',
      'bob',
      ...password,
      ...where,
      '--identity-dir',
      pathOf('bob'),
    ]);
    const authority = await as('bob', 'ssh-authority', 'web.berlin');
    for (const { status, err } of [login, authority]) assert.equal(status, 0, err);
    writeFileSync(join(sshd.directory, 'authorities'), authority.out);
    await signIn();
  });
  after(async () => {
    await browser?.close();
    await deployment.close();
    await sshd.dispose();
    bucket.close();
  });

  test('a session is listed, found, verified, played and exported, and its output stays text', async () => {
    const hostile = String.raw`printf '\033]52;c;QQ==\007\302\233c<img src=x> answer-%s\n' 42`;
    assert.equal((await as('bob', 'ssh', '-tt', 'web.berlin', hostile)).status, 0);
    const { id } = await find('answer-42');
    const [listed, found, shown, played, cast] = [
      await recordings('ls', '--user', 'bob', '--node', 'web', '--since', '1h'),
      await recordings('search', 'ANSWER-42'),
      await recordings('show', id),
      await recordings('play', id),
      await recordings('export', id),
    ];
    for (const { status, out, err } of [listed, found, shown, played, cast]) {
      assert.equal(status, 0, err);
      assert.doesNotMatch(out + err, CONTROLS);
    }
    assert.match(listed.out, new RegExp(`^${id} .* bob +web\\.berlin +${ME} `, 'm'));
    assert.match(found.out, /<img src=x> answer-42/);
    assert.match(shown.out, /verified: .* signed by agent a1 of site berlin[^]*command +exit 0 +printf/);
    assert.match(played.out, /^<img src=x> answer-42$/m);
    assert.equal(JSON.parse(cast.out.split('\n')[0]).xylem.verdict.status, 'verified');
    const words = [...deployment.program, ...flagsOf('tester'), 'recordings', 'play', id];
    const onTerminal = await runToCompletion('script', [
      '-qec',
      `stty rows 24 cols 80; '${words.join("' '")}'`,
      '/dev/null',
    ]);
    assert.match(onTerminal.stdout, /q quits[^]*\n<img src=x> answer-42\r[^]*\[\?25h[^]*verified: /);
    assert.equal((await recordings('ls', '--site', 'paris', '--json')).out, '[]\n');
    assert.equal((await recordings('search', 'absent')).status, 1);

    assert.equal((await recordings('export', id, '-o', pathOf('session.txt'))).status, 0);
    assert.equal(readFileSync(pathOf('session.txt'), 'utf8'), played.out);
    assert.equal(statSync(pathOf('session.txt')).mode & 0o777, 0o600);
    assert.match((await recordings('export', id, '-o', pathOf('session.txt'))).err, /it exists/);

    await page.goto(`http://${proxies[1].addresses.public}/recordings`);
    await page.getByLabel('Search names and output').fill('answer-42');
    await page.getByRole('link', { name: '<img src=x> answer-42' }).waitFor();
    await show(id, 'Verified');
    await page.locator('.xterm-rows').getByText('answer-42').waitFor();
  });

  test('a transfer is a row of the table, and only its owner and auditors read it', async () => {
    assert.equal((await as('tester', 'scp', pathOf('policy.yaml'), `web.berlin:${pathOf('copy')}`)).status, 0);
    const { id } = await find(pathOf('copy'));
    const { activities } = JSON.parse((await recordings('show', '--json', id)).out);
    assert.partialDeepStrictEqual(activities, [{ kind: 'upload', subject: pathOf('copy'), bytes: POLICY.length }]);
    await show(id, 'Verified');
    await page.getByRole('cell', { name: 'upload', exact: true }).waitFor();
    const own = JSON.parse((await as('bob', 'recordings', 'ls', '--json')).out);
    assert.partialDeepStrictEqual([own.length, own], [1, [{ user: 'bob' }]]);
    assert.equal((await as('bob', 'recordings', 'play', own[0].id)).status, 0);
    assert.equal((await as('bob', 'recordings', 'play', id)).status, 68);
  });

  test('a change on the disk of a root proxy is reported', async () => {
    await as('bob', 'ssh', 'web.berlin', 'echo guilty');
    const { id, files } = await find('guilty');
    const file = pathOf(files[0].proxy, 'recordings', `${files[0].id}.cast`);
    writeFileSync(file, readFileSync(file, 'utf8').replaceAll('guilty', 'honest'));
    const { status, out, err } = await recordings('play', id);
    assert.equal(status, 76);
    assert.doesNotMatch(out, /honest/);
    assert.match(err, /damaged: This recording was tampered with[^]*altered/);
    await show(id, 'Damaged');
  });

  test('a recording plays whole after its first root proxy is killed', async () => {
    const [program, ...words] = deployment.program;
    const command = ['ssh', '-tt', 'web.berlin', 'echo be-$?; seq 80000; echo mid-$?; read x; echo af-$?'];
    const session = spawn(program, [...words, ...flagsOf('bob'), ...command]);
    const closed = once(session, 'close');
    session.stdout.resume();
    const { id, files } = await find('mid-0', 'running');
    assert.equal(files[0].proxy, 'p1');
    const uploaded = `recordings/data/${files[0].id}/`;
    // The file may have grown since it was listed, and then no upload ends at the listed size.
    await eventually('the whole file is uploaded', async () => {
      const { size } = statSync(pathOf('p1', 'recordings', `${files[0].id}.cast`));
      return bucket.requests.some((line) => line.includes(uploaded) && line.includes(`${size}.cast`));
    });
    proxies[0].service.kill('SIGKILL');
    session.stdin.end('\n');
    assert.deepEqual(await closed, [0, null]);
    assert.equal((await find('af-0')).files.length, 2);
    const { status, out, err } = await recordings('play', id);
    assert.equal(status, 0, err);
    const numbers = Array.from({ length: 80_000 }, (_, index) => `${index + 1}\n`).join('');
    assert.ok(out.endsWith(`be-0\n${numbers}mid-0\n\naf-0\n`), out.slice(-100));
    await show(id, 'Verified');
  });

  test('an encrypted recording needs its key, and a search says that it was skipped', async () => {
    const identity = await generateIdentity();
    const [key, other, next] = [pathOf('key'), pathOf('other'), pathOf('next.yaml')];
    writeFileSync(key, `# a comment\n${identity}\n`);
    writeFileSync(other, await generateIdentity());
    writeFileSync(next, `${POLICY}recordings: { recipients: [${await identityToRecipient(identity)}] }\n`);
    await deployment.administer('policy', 'set', next, '--allow-partial');
    await eventually(async () => {
      await as('bob', 'ssh', 'web.berlin', 'true');
      return /encrypted/.test((await recordings('ls')).out);
    });
    await as('bob', 'ssh', '-tt', 'web.berlin', 'echo hidden-$?');
    const { id } = await find('hidden-0', 'ended', '--identity', key);
    assert.match(
      (await recordings('search', 'hidden-0')).err,
      /encrypted recordings were not searched; add --identity/,
    );
    assert.match((await recordings('play', id, '--identity', key)).out, /hidden-0/);
    assert.partialDeepStrictEqual(await recordings('play', id), { status: 77, out: '' });
    assert.match((await recordings('play', id, '--identity', other)).err, /no key in --identity decrypts it/);
    assert.match((await recordings('play', id, '--identity', next)).err, /line 1 is not a valid private age key/);
    await show(id, 'Verified');
    await page.getByText(`xylem recordings play ${id} --identity`).waitFor();
    assert.deepEqual(pageProblems, []);
  });

  test('a recording stays verified after a CA rotation, until its root is distrusted', async () => {
    const { id } = await find('af-0');
    const [{ fingerprint }] = JSON.parse((await deployment.administer('ca', 'status', '--json')).out).roots;
    const verdict = async (): Promise<string> => Object.values(await recordings('show', id)).join('\n');
    for (let step = 0; step < 3; step += 1) {
      const since = performance.now();
      await deployment.administer('ca', 'rotate', '--force');
      await eventually(async () => countRenewals(deployment, proxies[1].id, since) > 0);
      await deployment.logInAgain([]);
    }
    assert.match(await verdict(), /^verified/m);
    assert.equal(readFileSync(pathOf('tester', 'ca.pem'), 'utf8').match(/BEGIN/g)?.length, 1);
    await deployment.administer('ca', 'distrust', fingerprint, '--force', '--allow-partial');
    await eventually(async () => /^damaged: .*declared compromised/m.test(await verdict()));
  });
});

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import type { TestContext } from 'node:test';
import { tunnel } from '@xylem/wire';
import type { upgrade } from '@xylem/wire/upgrade';
import { readAgentRelease } from './upgrade-release.ts';
import { planUpgradeWaves, rollOutUpgrade } from './upgrade-rollout.ts';
import type { RolloutClient } from './upgrade-rollout.ts';

test('the first wave has one agent, and no wave has two agents of a site', () => {
  const waves = planUpgradeWaves(['a/1', 'a/2', 'a/3', 'b/1', 'c/1', 'd/1'], 3);
  assert.deepEqual(waves, [['a/1'], ['a/2', 'b/1', 'c/1'], ['a/3', 'd/1']]);
});

test('explains every skipped agent, and starts no wave after a rollback', async () => {
  const status = (fields: Partial<tunnel.UpgradeStatus> = {}): tunnel.UpgradeStatus =>
    tunnel.UpgradeStatus.fromPartial({ platform: 'linux-x64', nonce: 'n', ...fields });
  const connected: upgrade.ConnectedAgent[] = [
    { agent: 'old/a', version: '0.1.0' },
    { agent: 'closed/a', version: '1.9.0', status: status({ obstacle: 'not opted in' }) },
    { agent: 'same/a', version: '1.10.0', status: status() },
    { agent: 'newer/a', version: '1.11.0', status: status() },
    { agent: 'mac/a', version: '1.9.0', status: status({ platform: 'darwin-x64' }) },
    ...['good/a', 'bad/a', 'last/a'].map((agent) => ({ agent, version: '1.9.0', status: status() })),
  ];
  const fleet = new Map(connected.map((entry) => [entry.agent, entry]));
  const client: RolloutClient = {
    describe: () => Promise.resolve(new Map(fleet)),
    order({ leaf, nonce, version }) {
      const phase = leaf === 'bad' ? 'rolled-back' : 'upgraded';
      fleet.set(`${leaf}/a`, {
        agent: `${leaf}/a`,
        version,
        status: status({ orderNonce: nonce, phase, detail: leaf }),
      });
      return Promise.resolve(true);
    },
  };
  const results = await rollOutUpgrade(client, ['away/a', ...fleet.keys()], {
    release: { version: '1.10.0', hashes: new Map([['linux-x64', 'hash']]) },
    waveSize: 1,
    reconnectTimeoutMs: 1_000,
    soakMs: 0,
    allowsDowngrade: false,
    isDryRun: false,
    onProgress() {},
    pollMs: 1,
  });
  assert.deepEqual(
    results.map(({ result, detail }) => `${result}: ${detail}`),
    [
      'skipped: offline',
      'skipped: too old for remote upgrades; upgrade it on the machine once',
      'skipped: not opted in',
      'skipped: already runs 1.10.0',
      'skipped: newer than 1.10.0; add --allow-downgrade to downgrade it',
      'skipped: the release has no file for darwin-x64',
      'upgraded: good',
      'rolled-back: bad',
      'not-started: an earlier wave failed',
    ],
  );
});

test('reads the newest release from a checksum file, and rejects a damaged one', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-release-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const file = join(directory, 'SHA256SUMS');
  const [a, b] = ['a'.repeat(64), 'b'.repeat(64)];
  writeFileSync(file, `${a}  xylem-1.10.0-linux-x64.gz\r\n${b} *xylem-1.9.0-linux-x64.gz\n${b}  install.sh\n`);
  assert.deepEqual(await readAgentRelease(file, undefined), { version: '1.10.0', hashes: new Map([['linux-x64', a]]) });
  await assert.rejects(readAgentRelease(file, '2.0.0'), /no version "2.0.0", only 1.9.0, 1.10.0/);
  await assert.rejects(readAgentRelease(directory, undefined), /has no release files/);
  writeFileSync(file, `${a}  xylem-1.10.0-linux-x64.gz\nbbbb`);
  await assert.rejects(readAgentRelease(file, undefined), /line 2 is not a SHA-256 checksum/);
});

test('a failed poll does not shorten a download, but an agent that stays silent fails', async (t) => {
  let minute = 0;
  t.mock.method(performance, 'now', () => minute * 60_000);
  const rollOut = async (isSilent: () => boolean): Promise<string | undefined> => {
    minute = 0;
    const poll: RolloutClient['describe'] = () => {
      minute += 1;
      if (isSilent()) return Promise.reject(new Error('unavailable'));
      const progress = minute > 2 && { orderNonce: 'n', phase: minute < 30 ? 'downloading' : 'upgraded' };
      const status = tunnel.UpgradeStatus.fromPartial({ platform: 'linux-x64', nonce: 'n', ...progress });
      return Promise.resolve(new Map([['a/1', { agent: 'a/1', version: '1.9.0', status }]]));
    };
    const results = await rollOutUpgrade({ describe: poll, order: () => Promise.resolve(true) }, ['a/1'], {
      release: { version: '1.10.0', hashes: new Map([['linux-x64', 'hash']]) },
      waveSize: 1,
      reconnectTimeoutMs: 120_000,
      soakMs: 0,
      allowsDowngrade: false,
      isDryRun: false,
      onProgress() {},
      pollMs: 1,
    });
    return results[0]?.result;
  };
  assert.equal(await rollOut(() => minute === 5), 'upgraded');
  assert.equal(await rollOut(() => minute >= 5), 'failed');
  assert.equal(minute, 9);
});

describe('a rollout of two waves with a soak of five minutes', () => {
  type Report = Partial<tunnel.UpgradeStatus> | undefined;
  const UPGRADED = { nonce: 'new', orderNonce: 'n', phase: 'upgraded', detail: 'running' };
  const ROLLED_BACK = { ...UPGRADED, nonce: 'other', phase: 'rolled-back', detail: 'crashed' };

  /** Each poll takes a minute. `first` returns the report of the first agent, by the minutes since its order. */
  async function rollOut(t: TestContext, first: (minutes: number) => Report): Promise<readonly string[]> {
    let minute = 0;
    t.mock.method(performance, 'now', () => minute * 60_000);
    const orderedAt = new Map<string, number>();
    const describeAgent = (agent: string): [string, upgrade.ConnectedAgent][] => {
      const at = orderedAt.get(agent);
      const report = at === undefined ? {} : agent === 'a/1' ? first(minute - at) : UPGRADED;
      const status = tunnel.UpgradeStatus.fromPartial({ platform: 'linux-x64', nonce: 'n', ...report });
      return report === undefined ? [] : [[agent, { agent, version: '1.9.0', status }]];
    };
    const client: RolloutClient = {
      describe(agents) {
        minute += 1;
        return Promise.resolve(new Map(agents.flatMap(describeAgent)));
      },
      order: ({ leaf }) => Promise.resolve(orderedAt.set(`${leaf}/1`, minute).size > 0),
    };
    const results = await rollOutUpgrade(client, ['a/1', 'b/1'], {
      release: { version: '1.10.0', hashes: new Map([['linux-x64', 'hash']]) },
      waveSize: 1,
      reconnectTimeoutMs: 120_000,
      soakMs: 300_000,
      allowsDowngrade: false,
      isDryRun: false,
      onProgress() {},
      pollMs: 1,
    });
    return results.map(({ result, detail }) => `${result}: ${detail}`);
  }

  for (const [event, report, expected] of [
    ['rolls back', ROLLED_BACK, 'rolled-back: crashed'],
    ['restarts', { ...UPGRADED, nonce: 'other' }, 'failed: restarted during the soak (running)'],
    ['goes offline', undefined, 'failed: went offline during the soak; check its log'],
  ] as const) {
    test(`stops if an agent ${event} during the soak`, async (t) => {
      const results = await rollOut(t, (minutes) => (minutes < 5 ? UPGRADED : report));
      assert.deepEqual(results, [expected, 'not-started: an earlier wave failed']);
    });
  }

  test('continues if an agent only loses its tunnel for a while', async (t) => {
    const results = await rollOut(t, (minutes) => (minutes > 2 && minutes < 8 ? undefined : UPGRADED));
    assert.deepEqual(results, ['upgraded: running', 'upgraded: running']);
  });

  test('reports an agent of an earlier wave that rolls back later', async (t) => {
    const results = await rollOut(t, (minutes) => (minutes < 10 ? UPGRADED : ROLLED_BACK));
    assert.deepEqual(results, ['rolled-back: crashed', 'upgraded: running']);
  });

  test('fails as soon as an agent of 0.3 has restarted during its download', async (t) => {
    const downloading = { nonce: 'new', orderNonce: 'n', phase: 'downloading' };
    const [result] = await rollOut(t, (minutes) => (minutes < 2 ? downloading : { nonce: 'other' }));
    assert.equal(result, 'failed: restarted without finishing the upgrade (last state: downloading)');
  });
});
